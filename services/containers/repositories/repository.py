"""Bare repositories. Each one holds gear's record, so that a rename creates or removes both."""

from __future__ import annotations

import json
import os
import re
import shlex
import tempfile
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

from services.containers import urls
from services.containers.api.errors import Invalid, NotFound
from services.containers.api.messages import Progress
from services.containers.build import own_store, source
from services.containers.build.spec import Spec
from services.containers.build.steps import Steps
from services.containers.host import gear_command, paths
from services.containers.lifecycle.store import Damaged
from services.containers.model.container import parse_ports
from services.containers.model.names import check_image, check_name
from services.containers.model.settings import parse_size
from services.lib import files, proc
from services.lib.runtime import locks

FORMAT = 1
DIRECTORY = paths.STATE / "repositories"
DEFAULT_MAX_SIZE = "1G"
_MIN_SIZE = 1 << 20
_MAX_NAME_LENGTH = 28
"""With `git-` in front, the name must be valid for an account."""
_RECORD = "gear.json"
_CONFIG = {
    "receive.fsckObjects": "true",
    # A push must survive a power cut, and nothing may outlive its ssh session.
    "core.fsync": "all",
    "gc.autoDetach": "false",
    "maintenance.autoDetach": "false",
}


@dataclass(frozen=True, slots=True)
class Repository:
    """A repository's record.

    Attributes:
        source: the URL that it was cloned from, without secrets.
        branch: the branch that is deployed. If it is empty, the first push chooses it.
        container: the container that a push deploys, if it is not the one of the same name.
        ports: the ports of that container, if a push has to install it.
        commit: the commit that was last deployed.
        max_size: the limit of the repository and of a commit's files, if it is not the default.
        allowed_images: the images that builds may use in any case, with commas between them.
    """

    name: str
    source: str = ""
    branch: str = ""
    builder: str = ""
    test: str = ""
    container: str = ""
    ports: str = ""
    commit: str = ""
    max_size: str = ""
    allowed_images: str = ""

    def __post_init__(self) -> None:
        if len(check_name(self.name, "repository name")) > _MAX_NAME_LENGTH:
            raise Invalid(f"the name {self.name} is longer than {_MAX_NAME_LENGTH} characters")
        check_name(self.target)
        if self.branch:
            source.check_ref(self.branch)
        parse_ports([self.ports] if self.ports else [])
        Spec(self.image, self.builder, test=self.test)  # Raises if one of them is invalid.
        if self.max_bytes < _MIN_SIZE:
            raise Invalid(f"the limit {self.max_size} is too small", "write one like 512M or 2G")
        for image in self.usable_images:
            check_image(image)

    @property
    def max_bytes(self) -> int:
        return parse_size(self.max_size or DEFAULT_MAX_SIZE)

    @property
    def usable_images(self) -> tuple[str, ...]:
        """The images that the owner has named for this repository's builds."""
        return tuple(filter(None, (self.builder, *self.allowed_images.split(","))))

    @property
    def path(self) -> Path:
        return paths.real(DIRECTORY / f"{self.name}.git")

    @property
    def target(self) -> str:
        return self.container or self.name

    @property
    def image(self) -> str:
        """The name of the images that pushes build, without a tag."""
        return "localhost/" + "-".join(re.findall("[a-z0-9]+", self.name.lower()))

    def to_json(self) -> dict[str, str]:
        values = {key: getattr(self, attribute) for key, attribute in FIELDS.items()}
        return {key: value for key, value in values.items() if value or key not in _OPTIONAL}


_OPTIONAL = {"MaxSize": "max_size", "AllowedImages": "allowed_images"}
"""The keys that a stored record may lack. They are left out if they are empty."""
FIELDS = {
    "Id": "name",
    **{key: key.lower() for key in ("Source", "Branch", "Builder", "Test", "Container", "Ports")},
    "Commit": "commit",
    **_OPTIONAL,
}
"""The keys in JSON, and their attributes."""


def names() -> list[str]:
    return sorted(path.stem for path in paths.real(DIRECTORY).glob("[!.]*.git"))


def find(name: str) -> Repository | None:
    """Return a repository's record, if it exists. Raises Damaged."""
    if not (directory := Repository(name).path).exists():
        return None
    path = directory / _RECORD
    try:
        document = json.loads(path.read_bytes())
        if document["Format"] <= FORMAT:
            document = dict.fromkeys(_OPTIONAL, "") | document
            return Repository(**{attribute: document[key] for key, attribute in FIELDS.items()})
    except (FileNotFoundError, ValueError, LookupError, TypeError, Invalid) as error:
        raise Damaged(f"{path} is damaged", "restore it, or delete the repository") from error
    raise Damaged(f"{path} was written by a newer gear", "update this host")


def get(name: str) -> Repository:
    if found := find(name):
        return found
    raise NotFound(f"there is no repository {name}", "list them", command="gear list-repos")


def git(directory: Path, *words: str) -> str:
    return proc.run(["git", f"--git-dir={directory}", *words]).text.strip()


def hook() -> bytes:
    return f"#!/bin/sh\nexec {shlex.join(gear_command())} receive-push\n".encode()


def save(repository: Repository, directory: Path | None = None) -> None:
    """Write the record, and what is derived from it: HEAD, which clones check out, and the hook."""
    directory = directory or repository.path
    if branch := repository.branch:
        try:
            git(directory, "symbolic-ref", "HEAD", f"refs/heads/{branch}")
        except proc.ProgramFailed as error:
            if "invalid ref" not in error.tail:
                raise
            raise Invalid(f"{branch!r} is not a valid name for a branch") from None
    (directory / "hooks").mkdir(exist_ok=True)
    files.write(directory / "hooks/pre-receive", hook(), mode=0o755)
    record = json.dumps({"Format": FORMAT, **repository.to_json()}, indent=2)
    files.write(directory / _RECORD, f"{record}\n".encode(), mode=0o600)


def create(repository: Repository, location: str, progress: Progress) -> Repository:
    """Create a repository that is empty, or a copy of the one at `location`."""
    steps = Steps(progress)
    with _scratch() as scratch:
        new = scratch / "new"
        if location:
            url, env = source.remote(location)
            steps.say(f"Cloning {urls.shown(location)}")
            argv = [*source.CLONE, "--bare", "--", url]
            steps.run(f"cloning {urls.shown(location)}", [*argv, new], env=env)
            git(new, "config", "--remove-section", "remote.origin")
        else:
            argv = ["git", "init", "--quiet", "--bare", "--template=", "--initial-branch=master"]
            steps.run("creating the repository", [*argv, new])
        for key, value in _CONFIG.items():
            git(new, "config", key, value)
        if not repository.branch and source.resolve(new, ["HEAD"]):
            head = git(new, "rev-parse", "--abbrev-ref", "HEAD")  # "HEAD" if it is detached.
            repository = replace(repository, branch="" if head == "HEAD" else head)
        save(repository, new)
        proc.run(["sync", "--file-system", new])
        new.rename(repository.path)
        files.sync_directory(repository.path.parent)
    return repository


def remove(name: str) -> None:
    """Remove a repository, even if its record is damaged. This needs no free space."""
    path = Repository(name).path
    if (cache := own_store.of_repository(name)).exists():
        files.remove_tree(cache)
    # If the removal is interrupted, `leftovers` finds the hidden directory.
    hidden = path.rename(path.with_name(f".{os.urandom(6).hex()}"))
    files.remove_tree(hidden)
    files.sync_directory(path.parent)


def locked(directory: Path, progress: Progress) -> AbstractContextManager[int]:
    """Hold the lock that orders the pushes to a repository and the changes of its record."""
    return locks.held(directory, on_wait=lambda: progress("Waiting for a push to finish"))


def leftovers() -> Iterator[Path]:
    """Yield the directories of unfinished creations and removals."""
    for path in paths.real(DIRECTORY).glob(".*"):
        if path.exists() and not locks.is_held(path):
            yield path


@contextmanager
def _scratch() -> Iterator[Path]:
    """Yield a hidden temporary directory. It is locked, so that `leftovers` skips it."""
    paths.make_directory(DIRECTORY)
    with (
        tempfile.TemporaryDirectory(prefix=".", dir=paths.real(DIRECTORY)) as name,
        locked(Path(name), lambda line: None),
    ):
        yield Path(name)
