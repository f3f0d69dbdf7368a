"""Tell one repository from another, and a current copy from an old one.

Machines refuse metadata that is older than what they have seen, so nobody may publish in an old
copy. A repository cannot know by itself that it was restored from a backup. The evidence comes from
elsewhere:

- Each host remembers the last timestamp version that it has published.
- A release's git tag has the repository's ID, and the timestamp version that published the release.
- A mirror or a backup has the marker file `.copy`.

For example, the tag v402.0.0 says `Repository: 3f9a… 57`. A directory with that ID and timestamp
version 51 is out of date, so `require_current` refuses to change it.
"""

import hashlib
import json
import os
import re
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from pathlib import Path

from release.errors import RefusedError
from release.repository.state import State
from release.repository.store import Store
from services.lib import files
from services.lib.errors import StrakeError
from services.lib.release.version import Version
from tools.workspace import cache_dir

IDENTITY = "x-strake-repository"
"""The snapshot's field with the random ID that a new repository gets. Older ones have none."""
RESTORED = "x-strake-restored"
"""The snapshot's field with the timestamp versions before and after the last restore."""
ANCESTORS = "x-strake-ancestors"
"""The snapshot's field with short digests of the snapshots before it.

The files of old snapshots are deleted after a while. If a mirror is far behind, the digests still
show that the mirror's snapshot is one that this repository once had.
"""
COPY = ".copy"
"""The file that marks a mirror or a backup, in which nobody may publish."""
RESTORING = ".restoring"
"""Marks an unfinished restore. It holds the version of the newest root that machines may know."""

_MAX_ANCESTORS = 200
# Matches `stable-400.0.0`. The groups are the channel and the version.
_RELEASE_ROLE = re.compile(r"(\w+)-(\d+\.[0-2]\.\d+)")
_HOTFIX = re.compile(r"^Hotfix: (\d+\.[0-2]\.\d+) (\w+)$", re.MULTILINE)
_TRAILER = re.compile(r"^Repository: (\w+) (\d+)$", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class LastSeen:
    """Evidence that a repository has reached a timestamp version.

    Attributes:
        identity: the repository's ID.
        version: the timestamp version.
        witness: where the evidence comes from, for messages.
        withdrawn: the reason of each withdrawal, by channel and version.
        carried: the versions that each channel is known to have had.
    """

    identity: str
    version: int
    witness: str = "this host"
    withdrawn: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    carried: Mapping[str, Sequence[str]] = field(default_factory=dict)

    @classmethod
    def of(cls, store: Store, state: State) -> LastSeen:
        """Describe a published state.

        A repository from older tools has no ID, so the digest of its first root serves as one.
        """
        identity = state.snapshot.signed.unrecognized_fields.get(IDENTITY)
        identity = identity or hashlib.sha256(store.read("1.root.json") or b"").hexdigest()[:16]
        withdrawn = {
            channel.name: {str(entry.version): entry.why for entry in channel.withdrawn}
            for channel in filter(None, map(state.channel, state.channel_names()))
        }
        carried: dict[str, list[str]] = {}
        for match in filter(None, map(_RELEASE_ROLE.fullmatch, state.roles)):
            name, version = match.groups()
            carried.setdefault(name, []).append(version)
        return cls(identity, state.timestamp.signed.version, withdrawn=withdrawn, carried=carried)

    @classmethod
    def in_tag(cls, name: str, message: str) -> LastSeen | None:
        """Read the lines that `trailer` wrote into a tag's message. Return None without them."""
        match = _TRAILER.search(message)
        carried = {channel: [version] for version, channel in _HOTFIX.findall(message)}
        if match is None:
            return None
        identity, timestamp_version = match.groups()
        return cls(identity, int(timestamp_version), f"the tag {name}", carried=carried)

    def trailer(self, version: Version) -> str:
        """Return the lines for the message of a release's tag.

        Every tag gets `Repository: ID TIMESTAMP_VERSION`. The tag of a hotfix also gets a line such
        as `Hotfix: 400.2.0 stable`. Other tags name no channel, because their release may be
        promoted after the tag is written.
        """
        is_hotfix = bool(version.branch)
        channels = [name for name, versions in self.carried.items() if str(version) in versions]
        lines = [f"Hotfix: {version} {name}" for name in channels] if is_hotfix else []
        return "\n".join([*lines, f"Repository: {self.identity} {self.version}"])


def remember(store: Store, state: State) -> None:
    """Note on this host what has been published. The note is only a cache, and may fail."""
    with suppress(OSError, StrakeError):
        _memory(store).parent.mkdir(parents=True, exist_ok=True)
        files.write(_memory(store), json.dumps(asdict(LastSeen.of(store, state))).encode())


def remembered(store: Store) -> list[LastSeen]:
    """Return what this host last published at the store's path: a list of one entry, or of none."""
    with suppress(OSError, ValueError, TypeError, StrakeError):
        return [LastSeen(**json.loads(_memory(store).read_bytes()))]
    return []


def later_states(store: Store, state: State, seen_states: Iterable[LastSeen]) -> list[LastSeen]:
    """Return the evidence that this repository has been further than `state`."""
    own = LastSeen.of(store, state)
    return [
        seen for seen in seen_states if seen.identity == own.identity and seen.version > own.version
    ]


def require_restored(store: Store) -> None:
    """Raise RefusedError while a restore is unfinished.

    Until it is finished, the repository may offer releases that were withdrawn after the backup.
    """
    if (marker := store.directory / RESTORING).is_file():
        raise RefusedError(
            f"the restore of {store.directory} is not finished",
            f"if the repository was never out of date, remove {marker}; otherwise, finish it",
            command="./strake repository restore",
        )


def require_current(store: Store, state: State, seen_states: Iterable[LastSeen]) -> None:
    """Raise RefusedError if machines may have seen a later state, and would refuse a change."""
    require_restored(store)
    if not store.is_bucket and (store.directory / COPY).exists():
        problem = f"{store.directory} is a copy of a repository"
    elif later := later_states(store, state, seen_states):
        problem = (
            f"{store.directory} is out of date: it has timestamp {state.timestamp.signed.version}, "
            f"but {later[0].witness} has seen {later[0].version}"
        )
    else:
        return
    hint = "publish in the current repository; to go on from this one, restore it"
    raise RefusedError(problem, hint, command="./strake repository restore")


def next_ancestors(store: Store, state: State) -> list[str]:
    """Return the field `ANCESTORS` of the snapshot that follows that of `state`."""
    snapshot = state.snapshot.signed
    ancestors = list(snapshot.unrecognized_fields.get(ANCESTORS, ()))
    if snapshot.version and (data := store.read(f"{snapshot.version}.snapshot.json")):
        ancestors.append(_short_digest(data))
    return ancestors[-_MAX_ANCESTORS:]


def descends_from(store: Store, state: State, name: str, snapshot: bytes) -> bool:
    """Return whether the repository in `store` has, or once had, a certain snapshot.

    `name` is the snapshot's file name, such as 57.snapshot.json, and `snapshot` is its content.
    """
    ancestors = state.snapshot.signed.unrecognized_fields.get(ANCESTORS, ())
    return _short_digest(snapshot) in ancestors or store.read(name) == snapshot


def lowest_version(state: State) -> int:
    """Return the lowest version that new metadata may have.

    That is 1, unless the repository has been restored from an old backup. If the backup has version
    51, machines may have seen 57 already, and would refuse 52. So the restore skips far ahead, and
    records the version at which it went on.
    """
    restored = state.snapshot.signed.unrecognized_fields.get(RESTORED, (0, 1))  # Before, after.
    return int(restored[1])


def _short_digest(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()[:8]


def _memory(store: Store) -> Path:
    name = hashlib.sha256(os.fsencode(str(store.directory.resolve()))).hexdigest()[:32]
    return cache_dir() / "published" / name
