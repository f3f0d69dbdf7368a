"""The pre-receive hook (githooks(5)) that builds and deploys a commit.

A repository's *record* has its settings, such as the deployed branch. `record.target` is the name
of the container that runs the built image.
"""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

from services.containers.api.errors import Conflict, Forbidden
from services.containers.api.messages import Progress, new_request_id
from services.containers.build import builder, engine, sandbox, source
from services.containers.build.spec import Pusher, Spec
from services.containers.build.steps import Steps
from services.containers.lifecycle import deployments, holds, operations, store
from services.containers.model import documents
from services.containers.model.container import Container, Health, parse_ports
from services.containers.repositories import limits, repository
from services.containers.repositories.repository import Repository
from services.lib import proc
from services.lib.machine import podman

_BRANCHES = "refs/heads/"
_TAG_LENGTH = 12


ProjectDeployer = Callable[[str, str], None]
"""Gives a container of a Compose project another image. It gets the names of both."""


def run_hook(deploy_service: ProjectDeployer) -> None:
    """Build and deploy what Git is receiving into the repository of the working directory."""
    record = repository.get(Path.cwd().stem)
    updates = {}
    for line in sys.stdin.read().splitlines():
        _old_commit, new_commit, ref = line.split(maxsplit=2)
        updates[ref] = new_commit
    # Until the hook succeeds, the new objects are only in a quarantine directory.
    objects = [Path("objects").resolve()]
    if quarantine := os.environ.get("GIT_QUARANTINE_PATH"):
        objects.append(Path(quarantine).resolve())
    receive(record, updates, objects, _tell_pusher, deploy_service)


def _tell_pusher(line: str) -> None:
    with suppress(OSError):  # If the pusher has left, a signal ends the hook in good order.
        os.write(2, f"{line}\n".encode(errors="replace"))


def deployed_branch(record: Repository, branches: Sequence[str]) -> str:
    """Return the record's branch. Without one, main or master comes before other pushed ones."""
    usual = [name for name in ("main", "master") if name in branches]
    return record.branch or next(iter([*usual, *branches]), "")


def receive(
    record: Repository,
    updates: Mapping[str, str],
    objects: Sequence[Path],
    say: Progress,
    deploy_service: ProjectDeployer,
) -> None:
    """Act on a push, given as the new commit of each ref. An error refuses the whole push."""
    if any(not _is_deletion(new) for new in updates.values()):
        limits.check_repository(record)
    pushed = {
        ref.removeprefix(_BRANCHES): new
        for ref, new in updates.items()
        if ref.startswith(_BRANCHES)
    }
    branch = deployed_branch(
        record, [name for name, new in pushed.items() if not _is_deletion(new)]
    )
    if not (commit := pushed.get(branch)):
        say(f"Nothing is deployed, because the push does not change {branch or 'a branch'}")
        return
    if _is_deletion(commit):
        raise Conflict(f"the branch {branch} is the deployed one, and cannot be deleted")
    if not _deploys(record, objects, commit):
        say("Nothing is deployed: there is no Containerfile, and the repository has no --builder")
        repository.save(replace(record, branch=branch))
        return
    tag = f"{record.image}:{commit[:_TAG_LENGTH]}"
    limits.check_commit(record, objects, commit)
    pusher = _pusher(record)
    latest = f"{record.image}:latest"
    spec = Spec(tag, record.builder, test=record.test, previous=latest, pusher=pusher)
    say(f"Building {tag} from {branch}")
    fetch = partial(_check_out, objects, commit)
    builder.build(spec, pusher.origin, fetch, say, new_request_id())
    try:
        say(f"Deploying {record.target}")
        container = _deploy_to_target(record, tag, say, deploy_service)
        engine.tag(tag, spec.previous)  # `latest`, from which an incremental build starts.
    finally:
        _remove_unused_images(record)
    repository.save(replace(record, branch=branch, commit=commit))
    ports = "".join(f", port {port.external}" for port in container.ports)
    say(f"Deployed {commit[:_TAG_LENGTH]} as the container {container.name}{ports}")


def _is_deletion(new_commit: str) -> bool:
    """Return whether a ref is deleted, which Git reports as a new commit of all zeros."""
    return not new_commit.strip("0")


def _pusher(record: Repository) -> Pusher:
    """Describe the pusher to the build, which keeps it from using other containers' images."""
    others = (other for other in store.records() if other.container.name != record.target)
    versions = (
        version for other in others for version in (other.container, other.previous) if version
    )
    images = tuple((version.image_id, version.image) for version in versions)
    return Pusher(record.name, record.usable_images, images)


def _deploys(record: Repository, objects: Sequence[Path], commit: str) -> bool:
    """Return whether the push is meant to deploy, as opposed to only storing the commit."""
    if record.commit or record.builder or record.container or record.ports or record.test:
        return True
    env = {"GIT_ALTERNATE_OBJECT_DIRECTORIES": ":".join(map(str, objects))}
    argv = ["git", f"--git-dir={record.path}", "ls-tree", commit, *builder.CONTAINERFILES]
    return bool(proc.run(argv, env=env).stdout)


def _check_out(objects: Sequence[Path], commit: str, steps: Steps, target: Path) -> str:
    """Write a commit's files to `target`, through a new repository that borrows `objects`.

    `objects` has the repository's object directory, and then the quarantine directory inside it.
    """
    steps.run(
        "the checkout", ["git", "init", "--quiet", "--template=", "--initial-branch=main", target]
    )
    (target / ".git/objects/info/alternates").write_text("".join(f"{path}\n" for path in objects))
    # The pusher names the submodules, so they are fetched without root's keys and passwords.
    env = {"HOME": "/nonexistent", "GIT_ALLOW_PROTOCOL": "https:http:git"}

    def download(what: str, argv: Sequence[str], *, env: Mapping[str, str]) -> None:
        with sandbox.opened(steps, target.parent.parent) as box:
            box.run(what, argv, env=env, readable=objects[:1])

    source.check_out(steps, target, commit, env, download)
    return commit


def _deploy_to_target(
    record: Repository, image: str, say: Progress, deploy_service: ProjectDeployer
) -> Container:
    """Deploy through the container's Compose project if it has one, and otherwise directly."""
    if deployments.is_in_project(record.target) and store.find(record.target):
        _check_access(store.get(record.target).container)
        deploy_service(record.target, image)
        return store.get(record.target).container
    with store.locked(say):
        return _deploy(record, image, say)


def _deploy(record: Repository, image: str, say: Progress) -> Container:
    """Run the image in the repository's container, or leave the container as it was."""
    name = record.target
    if installed := store.find(name):
        _check_access(installed.container)
        return operations.replace_image(name, image, say, watch=True).container
    ports = parse_ports([record.ports] if record.ports else [])
    check = Health(port=ports[0].internal) if ports else Health()
    body = documents.to_request(Container(name, image, ports, health=check, started=True))
    return operations.install(documents.install_request(name, body), say, watch=True).container


def _check_access(container: Container) -> None:
    if access := ", ".join(container.settings.host_access):
        raise Forbidden(
            f"a push cannot deploy {container.name}, which has access to the host ({access})",
            "ask the host's administrator to deploy it",
        )


def _remove_unused_images(record: Repository) -> None:
    """Remove the images of commits that no container runs, or would return to in a rollback."""
    used = holds.needed_images()
    template = "--format={{.Repository}}:{{.Tag}} {{.Id}}"
    listed = podman.run("images", "--no-trunc", template, record.image, check=False).text
    for name, image_id in map(str.split, listed.splitlines()):
        is_ours = re.fullmatch(rf"{record.image}:[0-9a-f]{{{_TAG_LENGTH}}}", name)
        if is_ours and image_id.removeprefix("sha256:") not in used:
            engine.remove(name)
