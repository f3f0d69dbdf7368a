"""`./strake push`: bring the work tree to a running machine, and keep the machine's data.

A *baseline* is this host's record of the sources from which an image was built. If the machine's
image has a baseline, the work tree is compared with it, and sending the changed files may be
enough. Otherwise a whole image is built and sent.
"""

__lazy_modules__ = ["release.branding.product"]

import os
import time
from collections.abc import Sequence
from contextlib import closing, suppress

import click

from cli.machines import find_machine, ssh_destination, vm_programs, wait_for_ssh
from cli.paths import assembled_product, with_product_paths
from cli.work_tree_images import baselines_dir, build_development
from release.branding.product import MergedTree
from release.source_tree.git import WorkTree
from services.lib.errors import StrakeError
from tools.push import baseline
from tools.push.errors import Disconnected, NeedsImage, PushError
from tools.push.facts import Facts
from tools.push.machine import DevelopmentMachine
from tools.push.session import Session
from tools.push.sources import BRANDS, Sources
from tools.vm.launch import vm_dir
from tools.vm.ssh import wait_for_banner
from tools.vm.state import DEFAULT_NAME, running
from tools.workspace import cache_dir, repo_root

_POLL_S = 0.3
_BANNER_S = 20.0


@click.command()
@click.option(
    "--host",
    metavar="[USER@]ADDRESS[:PORT]",
    help="Connect to this machine with your ssh, instead of the one from ./strake boot.",
)
@click.option("--name", help=f"Name of the machine from ./strake boot.  [default: {DEFAULT_NAME}]")
@click.option("--enable", is_flag=True, help="With --host: make it a development machine.")
@click.option("--watch", is_flag=True, help="Push again whenever a file is saved, until Ctrl-C.")
@click.option("--image", is_flag=True, help="Push an image and reboot, even if files suffice.")
@click.option("--restart", metavar="UNIT", multiple=True, help="Also restart this unit.")
@click.option("--reset", is_flag=True, help="Return the machine to its channel, and reboot.")
def push(
    host: str | None,
    name: str | None,
    enable: bool,
    watch: bool,
    image: bool,
    restart: tuple[str, ...],
    reset: bool,
) -> None:
    """Apply your local changes to a running machine, and keep the machine's data.

    \b
    ./strake push                                   the machine from ./strake boot
    ./strake push --watch                           again at every save
    ./strake push --host core@192.0.2.10 --enable   a test machine, for the first time
    ./strake push --reset                           back to the releases of its channel

    If only overlay files or Python services have changed, they are laid over the running system
    until its next reboot, and the units that use them are restarted. Otherwise an image is built
    and written to the inactive slot, and the machine reboots. It falls back if that image fails.

    The brand, flavor and architecture are the machine's. A modified machine says so in
    `strakectl status`, and takes no automatic updates.
    """
    if host is not None and name is not None:
        raise click.UsageError("--host and --name exclude each other")
    if reset and (watch or image or restart or enable):
        raise click.UsageError("--reset excludes --watch, --image, --restart and --enable")
    machine = _local(name or DEFAULT_NAME) if host is None else _remote(host)
    with closing(machine.session):
        facts = machine.facts()
        if reset:
            machine.reset(facts)
            return
        sources = _sources(machine.session.name, facts)
        # A remote machine may be in production, so the first push to it needs --enable.
        if host is not None and not enable and not facts.is_modified:
            raise PushError(
                f"{host} runs the release {facts.version}, and is no development machine",
                "to let it run unreleased code and stop its automatic updates, add --enable",
            )
        if watch:
            with suppress(KeyboardInterrupt):
                _watch(machine, sources, restart, image=image)
        else:
            _push(machine, facts, restart, image=image)


def _local(name: str) -> DevelopmentMachine:
    state = find_machine(name)
    programs = vm_programs(quiet=True)
    wait_for_ssh(state)

    def await_ssh() -> None:
        running(vm_dir(), name)  # Raises if it was powered off: no use waiting.
        if not wait_for_banner(state.ssh_port, _BANNER_S):
            raise Disconnected(f"the ssh server of {name} does not answer")

    session = Session(name, programs.argv("ssh", *state.login.arguments()), programs.env)
    return DevelopmentMachine(session, click.echo, await_ssh)


def _remote(host: str) -> DevelopmentMachine:
    ssh = ("ssh", "-T", "-oRemoteCommand=none", *ssh_destination(host))
    return DevelopmentMachine(Session(host, ssh, {}), click.echo)


def _sources(name: str, facts: Facts) -> Sources:
    """Return the sources of the machine's image. Raises PushError if this tree has none."""
    root = repo_root()
    brands = [file.parent.name for file in root.glob(f"{BRANDS}/*/brand.toml")]
    if assembled_product():
        brands = [os.environ["STRAKE_BRAND"]]
    # The machine reports its brand's ID, which is usually also the name of the brand's directory.
    # That directory is tried first, so that an error in another brand does not stop the push.
    for brand in sorted(brands, key=lambda brand: brand != facts.brand):
        sources = Sources.of(root, brand, facts.variant)
        if sources.brand.id == facts.brand:
            return sources
    raise PushError(
        f"{name} runs {facts.brand}, but this tree builds {' and '.join(sorted(brands))}",
        "choose another machine with --name or --host",
    )


def _push(
    machine: DevelopmentMachine, facts: Facts, restart: Sequence[str], *, image: bool
) -> None:
    sources = _sources(machine.session.name, facts)
    if not image:
        try:
            known = baseline.load(baselines_dir(), facts.root_hash)
            if known is None:
                raise NeedsImage("the sources of the running one are not known here")
            machine.push_files(facts, sources, known, restart)
            return
        except NeedsImage as reason:
            click.echo(with_product_paths(f"building an image, because {reason}"))
    built = build_development(sources, facts.extensions)
    machine.push_image(facts, built.directory, built.extensions)
    built.record()  # as the baseline for later pushes


def _watch(
    machine: DevelopmentMachine, sources: Sources, restart: Sequence[str], *, image: bool
) -> None:
    """Push now, after each save, and after a reboot, which takes the pushed files away.

    An error ends only the push that it belongs to.
    """
    while True:
        seen = _stats(sources)
        try:
            _sync_product()
            _push(machine, machine.facts_after_any_reboot(), restart, image=image)
        except StrakeError as error:
            click.echo(with_product_paths(error.render()), err=True)
        click.echo("waiting for changes; press Ctrl-C to stop", err=True)
        while _stats(sources) == seen and not machine.session.has_ended:
            time.sleep(_POLL_S)
        # An editor or git may still be writing. Wait until two readings in a row are equal.
        while (latest := _stats(sources)) != seen:
            seen = latest
            time.sleep(_POLL_S / 3)


def _stats(sources: Sources) -> dict[str, tuple[int, int]]:
    """Return the change time and the size of each file that the user edits, by its path."""
    product = assembled_product()
    stats = {}
    for path in WorkTree(product).files() if product else sources.paths():
        with suppress(FileNotFoundError):
            status = os.lstat(f"{product or sources.root}/{path}")
            stats[path] = (status.st_ctime_ns, status.st_size)
    return stats


def _sync_product() -> None:
    """Copy a product's files into the tree that this command runs in."""
    if product := assembled_product():
        MergedTree.of(product, cache_dir()).sync(repo_root())
