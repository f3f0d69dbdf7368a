"""The served copies: the directories, usually on web servers, from which machines read.

The *list* of the copies is the file `.served.json` in the repository. It has the *address* of each
copy, which is a path or `HOST:DIR`. These rules always apply:

- A change is published in the repository first, and then sent to the copies. If a copy cannot be
  reached, the change stays published, and the next update brings the copy all that it has missed.
- Only `remember` adds an address, and only one that it could write to. An address has no password.
- The list is never sent to a copy or a backup, and never taken from one.

Someone may duplicate the repository to rehearse a command, and machines must not get the result. So
the list also has the *places*: the paths at which the repository was when a user named its copies.
At any other path, nothing is sent. For example, /srv/releases has the copy web:/srv/www. Someone
rehearses a withdrawal in /tmp/trial, made with `cp -a`. That directory has the list too, but
web:/srv/www does not get its changes.
"""

import json
import re
import shlex
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path

from release import canonical
from release.errors import RefusedError, RepositoryError
from release.repository.copying import TIMESTAMP_PATH, CopyReport
from release.repository.last_seen import COPY, require_current
from release.repository.repository import Repository
from release.repository.shell_directory import ShellDirectory
from release.repository.state import State
from release.repository.store import Store
from services.lib.errors import StrakeError

FILE = ".served.json"
CONTACT_TIMEOUT_S = 45
"""How long a host may take to answer at all."""

_STEP_TIMEOUT_S = 600
_ATTEMPTS = 3
_FORMAT = 1
# Matches the start of USER:PASSWORD@HOST.
_PASSWORD = re.compile(r"(ssh://)?[^/:@]*:[^/]*@")

Send = Callable[[State, ShellDirectory], CopyReport]
"""Brings a directory up to a state of the repository."""


@dataclass(frozen=True, slots=True)
class ServedCopies:
    """The content of the list.

    Attributes:
        versions: the version of the timestamp that each address has last got.
        places: the paths or URLs of the repository in which the list applies.
    """

    versions: Mapping[str, int] = field(default_factory=dict)
    places: frozenset[str] = frozenset()

    def behind(self, state: State) -> list[str]:
        """Return the copies whose last recorded timestamp is older than that of `state`."""
        current = state.timestamp.signed.version
        return [address for address, version in self.versions.items() if version < current]

    def besides(self, addresses: Sequence[str]) -> list[str]:
        """Return the copies that are not among `addresses`, however those are spelled."""
        named = set(map(_directory, addresses))
        return [address for address in self.versions if _directory(address) not in named]


def load(store: Store) -> ServedCopies | None:
    """Return the list, or None if nobody has said where machines read. Raises RepositoryError."""
    try:
        return _parse(store, (store.directory / FILE).read_bytes())
    except FileNotFoundError:
        return None


def address_of(text: str, base: Path) -> str:
    """Return the address to store for what the user typed. Raises RepositoryError.

    A local path is made absolute, starting from `base`, so that it works from any directory.
    """
    if _PASSWORD.match(text) or not text.isprintable():
        raise RefusedError(
            "the address of a served copy must not contain a password or a control character",
            "write HOST:DIR or USER@HOST:DIR, and log in with an SSH key",
        )
    directory = ShellDirectory.destination(text, base)
    return text if directory.host else directory.path


def remember(repository: Repository, addresses: Sequence[str], send: Send) -> None:
    """Replace the list with `addresses`.

    The repository is sent to each new copy before the list is written, so that a wrong address is
    not stored. If nothing has been published yet, the new copy only gets the marker file `COPY`.

    Raises:
        RepositoryError: a new copy cannot be written, or contains other files.
        RefusedError: this repository is itself a copy, or is out of date.
    """
    store = repository.store
    state = repository.state()
    if state:
        require_current(store, state, repository.publisher.seen_states())
    try:
        old = load(store) or ServedCopies()
    except RepositoryError:
        # Naming the copies again is how the user repairs a malformed list.
        old = ServedCopies()
    # The copies in the old list have been filled already, and are skipped. But if the repository
    # has moved to a path that is not among the places, all copies count as new.
    confirmed = old.versions if _place(store) in old.places else {}
    versions = {address: confirmed.get(address, 0) for address in addresses}
    for address in addresses:
        if address in confirmed:
            continue
        if state:
            send(state, _directory(address))
            versions[address] = state.timestamp.signed.version
        else:
            _claim(_directory(address))
    new = ServedCopies(versions, old.places | {_place(store)})
    store.update(store.directory / FILE, lambda _: _encode(new))


def forget(store: Store) -> bool:
    """Remove the list, which may have come with a backup. Return whether there was one."""
    path = store.directory / FILE
    existed = path.is_file()
    if existed:
        path.unlink()
    return existed


def require_confirmed(store: Store, copies: ServedCopies) -> None:
    """Raise RefusedError if the list was made for a repository in another place."""
    if copies.versions and _place(store) not in copies.places:
        raise RefusedError(
            f"nothing was sent to {', '.join(copies.versions)}, because that was set up for the "
            f"repository in {', '.join(sorted(copies.places))}",
            "if this is that repository, name its copies again; for a trial, pass `none`",
            command="./strake repository configure --served COPY",
        )


def update(repository: Repository, address: str, send: Send) -> CopyReport:
    """Bring one copy up to the repository's newest state. Raises StrakeError and OSError."""
    attempts_left = _ATTEMPTS
    while True:
        before = _timestamp_of(address)
        state = repository.state()
        assert state is not None
        try:
            report = send(state, _directory(address))
        except StrakeError:
            attempts_left -= 1
            # Another publisher, such as the timer, may have updated the copy in between.
            if attempts_left and _was_overtaken(repository, state, address, before):
                continue
            raise
        if not report.deferred:
            note_arrival(repository.store, _directory(address), state)
        return report


def note_arrival(store: Store, directory: ShellDirectory, state: State) -> None:
    """Record in the list that the copy in `directory` has received `state`.

    Nothing is recorded for a directory that is not a served copy, such as a backup.
    """

    def change(data: bytes | None) -> bytes:
        copies = _parse(store, data) if data else ServedCopies()
        versions = dict(copies.versions)
        for address, version in copies.versions.items():
            if str(_directory(address)) == str(directory):
                versions[address] = max(version, state.timestamp.signed.version)
        return _encode(replace(copies, versions=versions))

    with suppress(StrakeError, OSError):  # A user who may only read the repository can copy it.
        if load(store):
            store.update(store.directory / FILE, change)


def _was_overtaken(repository: Repository, sent: State, address: str, before: bytes) -> bool:
    """Return whether another publisher has changed the repository or the copy during our attempt.

    `sent` is the state that we tried to send, and `before` is what `_timestamp_of` returned
    earlier.
    """
    newest = repository.state() or sent
    if newest.timestamp.signed.version > sent.timestamp.signed.version:
        return True
    return _timestamp_of(address) != before


def _timestamp_of(address: str) -> bytes:
    """Return the content of a copy's timestamp and of its marker file, to detect changes.

    Raises:
        RefusedError: the copy has neither. Its disk may not be mounted, and sending everything
            again would fill the disk below the mount point.
    """
    directory = replace(_directory(address), timeout_s=CONTACT_TIMEOUT_S)
    found = directory.run(f"cat {TIMESTAMP_PATH} {COPY} 2>/dev/null || :", if_exists=True)
    if not found:
        raise RefusedError(
            f"{address} has lost the repository",
            "mount its disk, or fill it again",
            command=f"./strake repository copy {shlex.quote(address)}",
        )
    return found


def _claim(directory: ShellDirectory) -> None:
    """Mark an empty directory as a copy, before there is anything to send."""
    if set(directory.sizes()) - {COPY}:
        raise RefusedError(f"{directory} is not empty", "choose a new directory")
    with directory.receiving():  # An empty archive, which only creates the directory.
        pass
    directory.run(f"echo 'A copy.' >{COPY}")


def _directory(address: str) -> ShellDirectory:
    return replace(ShellDirectory.parse(address, Path("/")), timeout_s=_STEP_TIMEOUT_S)


def _place(store: Store) -> str:
    return str(store.directory.resolve())


def _encode(copies: ServedCopies) -> bytes:
    return canonical.encode(
        {"format": _FORMAT, "copies": {**copies.versions}, "places": [*sorted(copies.places)]}
    )


def _parse(store: Store, data: bytes) -> ServedCopies:
    try:
        fields = json.loads(data)
        if fields["format"] != _FORMAT:
            raise ValueError(f"format {fields['format']}")
        versions = {address: int(version) for address, version in fields["copies"].items()}
        return ServedCopies(versions, frozenset(map(str, fields["places"])))
    except (ValueError, LookupError, TypeError, AttributeError, RecursionError) as error:
        raise RepositoryError(
            f"{store.directory / FILE} is malformed: {error}",
            "name the served copies again",
            command="./strake repository configure --served COPY",
        ) from error
