"""Run a command once, in a temporary container with another container's settings.

This serves `gear run` and release steps. A *release step* is the command of `--release`, such as a
database migration, which must succeed before the container's new version starts.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path

from services.containers.api.errors import ApiError
from services.containers.api.interrupts import resume, uninterrupted
from services.containers.api.messages import Progress
from services.containers.host import network_support, paths, systemd
from services.containers.host.files import provide
from services.containers.links import runtime as links
from services.containers.model.container import Container
from services.containers.model.environment import Variables
from services.containers.model.link import podman_arguments
from services.containers.model.names import release_name
from services.containers.units import networks, options, secrets, syntax
from services.lib import proc
from services.lib.machine import podman
from services.lib.runtime import locks


class Failed(ApiError):
    """A release step has ended with an error."""


def release(
    container: Container, variables: Variables, command: Sequence[str], progress: Progress
) -> None:
    """Run a release step to its end, and report its output. The caller must hold gear's lock.

    Ctrl-C takes effect only afterwards, because half a migration is worse than a whole one.

    If gear is killed, the step keeps running. For web, its container is always called
    gear-release-web, so the next attempt finds it, and refuses to run a second step beside it.
    """
    last_line = ""

    def report(line: str) -> None:
        nonlocal last_line
        last_line = line.strip() or last_line
        progress(f"{container.name} | {line}")

    def explain_wait() -> None:
        progress(
            f"warning: waiting for the release step of {container.name}, which may be changing"
            f" data; to end it: sudo podman stop {name}"
        )

    name = release_name(container.name)
    if name in podman.run("ps", f"--filter=name={name}", "--format={{.Names}}").text.split():
        message = f"an earlier release step of {container.name} is still running"
        raise Failed(message, "wait for it", command=f"sudo podman wait {name}")
    with (
        prepared(container, variables, command, name, "--log-driver=journald") as argv,
        uninterrupted(explain_wait),
    ):
        done = proc.run(
            argv,
            base=podman.system_environment(),
            output=proc.Output.DISCARD,
            on_line=report,
            check=False,
        )
    resume()  # If the user has pressed Ctrl-C during the step, that takes effect here.
    if done.returncode:
        words = f" after printing {last_line[:300]!r}" if last_line else ""
        raise Failed(f"its release step exited with status {done.returncode}{words}")


@contextmanager
def prepared(
    container: Container, variables: Variables, command: Sequence[str], name: str = "", *flags: str
) -> Iterator[list[str]]:
    """Yield the podman command, and remove what it has needed after the block.

    The temporary container has the image, variables, secrets, volumes, links and networks of
    `container`. It has neither its published ports, nor its addresses and DNS names in those
    networks. `name` is podman's name for it, or "" for a random one. `flags` go to `podman run`,
    after the defaults, so that a flag such as `--log-driver=journald` overrides its default.
    """
    name = name or f"gear-run-{container.name}-{os.urandom(4).hex()}"
    copy = container.anonymous()
    podman_secrets = secrets.of(replace(copy, name=name), variables)
    _prepare_host(copy)
    paths.make_directory(paths.LOCK.parent)
    with ExitStack() as stack:
        file = _variable_file(name)
        stack.enter_context(locks.held(file, create=0o600))
        stack.callback(_remove, name, [secret.name for secret in podman_secrets])
        file.write_bytes(syntax.podman_variables(variables).encode())
        if podman_secrets:
            podman.run("secret", "rm", *(secret.name for secret in podman_secrets), check=False)
        for secret in podman_secrets:
            argv = ["podman", "secret", "create", secret.name, "-"]
            proc.run(argv, base=podman.system_environment(), stdin=secret.data)
        yield [
            *("podman", "run", "--rm", "--replace", f"--name={name}", "--pull=never"),
            *("--no-healthcheck", "--log-driver=none", f"--cgroup-parent={copy.slice}.slice"),
            *flags,
            f"--env-file={file}",
            *options.storage(copy),
            *podman_arguments(copy.links),
            *options.process(copy),
            *(secret.option for secret in podman_secrets),
            f"sha256:{copy.image_id}",
            *command,
        ]


def _prepare_host(copy: Container) -> None:
    # `provide` writes the units that the host lacks, and returns whether there were any.
    if provide("slices"):
        systemd.reload()
    if copy.attachments and network_support.provide():
        systemd.reload()
    if copy.links:
        links.prepare()
    for network in copy.settings.networks:
        for argv in networks.commands(network, copy.attachment(network.name)):
            proc.run(argv, base=podman.system_environment())


def abandoned() -> list[str]:
    """Return the temporary containers of `gear run` commands that were killed."""
    found = paths.real(paths.LOCK.parent).glob(_variable_file("gear-run-*").name)
    return sorted(file.stem for file in found if not locks.is_held(file))


def remove_abandoned(name: str) -> None:
    listed = podman.run("secret", "ls", "--format={{.Name}}").text.split()
    _remove(name, [secret for secret in listed if secret.startswith(secrets.prefix(name))])


def _variable_file(name: str) -> Path:
    """Return the file with a temporary container's variables.

    The gear command that runs the container holds a lock on this file. So a file that exists but is
    not locked shows that its command was killed.
    """
    return paths.real(paths.LOCK.parent / f"{name}.env")


def _remove(name: str, secret_names: Sequence[str]) -> None:
    with uninterrupted():
        podman.run("rm", "--force", "--volumes", "--ignore", name, check=False, timeout=None)
        if secret_names:
            podman.run("secret", "rm", *secret_names, check=False)
        _variable_file(name).unlink(missing_ok=True)
