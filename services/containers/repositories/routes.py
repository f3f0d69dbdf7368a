"""The routes of repositories, and the findings of `gear clean`."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import replace
from functools import partial

from services.containers import urls
from services.containers.accounts import access
from services.containers.api import programs
from services.containers.api.errors import Conflict, NotFound
from services.containers.api.messages import Request, Response, known_fields
from services.containers.build import source
from services.containers.lifecycle import store
from services.containers.lifecycle.clean import Finding
from services.containers.repositories import repository
from services.containers.repositories.repository import FIELDS, Repository
from services.lib import files
from services.lib.machine import podman


def create(request: Request) -> Response:
    """Create a repository, or change those of its settings that the request has."""
    types = dict.fromkeys(FIELDS.keys() - {"Id", "Commit"}, str)
    fields = known_fields(request.json(), "the request", **types)
    if location := fields.pop("Source", "") or request.query.get("source", ""):
        source.check_location(location)
    settings = {FIELDS[key]: value for key, value in fields.items()}
    record = Repository(request.params["id"], urls.shown(location), **settings)
    if not record.path.exists():
        _require_own_image(record)
        record = repository.create(record, location, request.progress)
        outcome = "is created"
    else:
        with repository.locked(record.path, request.progress):
            before = repository.get(record.name)
            if location and record.source != before.source:
                message = f"the repository {record.name} exists, and is no copy of {record.source}"
                raise Conflict(message, "push to it, or delete it first")
            record = replace(before, **settings)
            repository.save(record)
        outcome = "is unchanged" if record == before else "is changed"
    if record.target in store.names():
        request.progress(
            f"A push that builds will replace the image of the container {record.target}"
        )
        if fields.get("Ports"):
            request.progress(
                "warning: that container keeps its ports; use gear install to change them"
            )
    return Response(record.to_json(), f"Repository {record.name} {outcome}\n", prefer_text=True)


def _require_own_image(record: Repository) -> None:
    for other in map(Repository, repository.names()):
        if other.image == record.image:
            message = f"the repository {other.name} already builds the images {record.image}"
            raise Conflict(message, "choose another name")


def delete(request: Request) -> Response:
    """Remove a repository and its keys. Its container and images stay."""
    record = Repository(request.params["id"])
    if not record.path.exists():
        request.progress(f"There is no repository {record.name}")
        return Response()
    with repository.locked(record.path, request.progress), store.locked(request.progress):
        access.revoke(access.Target(access.REPOSITORY, record.name))
        repository.remove(record.name)
    request.progress(f"Deleted the repository {record.name}")
    return Response()


def list_repositories(request: Request) -> Response:
    """List the Git repositories."""
    records = (repository.get(name) for name in repository.names())
    return Response(
        {"Repositories": [record.to_json() | {"Commit": _running(record)} for record in records]}
    )


def _running(record: Repository) -> str:
    """Return the commit that a repository's container runs, which a rollback may have changed."""
    container = next(
        (container for container, *_ in store.records() if container.name == record.target), None
    )
    if not (container and record.commit):
        return record.commit
    template = "--format={{range .RepoTags}}{{.}} {{end}}"
    tags = podman.run("image", "inspect", template, container.image_id, check=False).text
    # A push tags its image with the first 12 digits of the commit.
    pattern = rf"{re.escape(record.image)}:([0-9a-f]{{12}})\b"
    short_commits = re.findall(pattern, container.image) or re.findall(pattern, tags)
    if record.commit[:12] in short_commits:
        return record.commit
    return source.resolve(record.path, short_commits)


def archive(request: Request) -> Response:
    """Send the files of a commit as a zip archive."""
    record = repository.get(request.params["id"])
    ref = request.params.get("ref", "HEAD")
    source.check_ref(ref)
    if not (commit := source.resolve(record.path, [ref])):
        raise NotFound(f"the repository {record.name} has no branch, tag or commit {ref}")
    argv = ["git", f"--git-dir={record.path}", "archive", "--format=zip", commit]
    return Response(stream=programs.output_of(argv), content_type="application/zip")


def findings() -> Iterator[Finding]:
    for path in repository.leftovers():
        yield Finding(f"{path} is left from an unfinished change", partial(files.remove_tree, path))
    for name in repository.names():
        try:
            record = repository.get(name)
        except store.Damaged as error:
            yield Finding(f"{error.message}; {error.hint}")
            continue
        hook = record.path / "hooks/pre-receive"
        if not hook.exists() or hook.read_bytes() != repository.hook():
            problem = f"the hook of the repository {name} does not run this gear"
            yield Finding(problem, partial(repository.save, record), needs_repair=True)
