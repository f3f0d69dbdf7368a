"""Learn from a repository which keys are current, so that a clone need not be pulled for that.

The clone's *key directory* has the TUF root and targets metadata that the key holders have signed,
and is the trust anchor. From its newest root, each later root of the repository is accepted as a
machine accepts it (TUF specification, section 5.3.4).

For example, a systemd timer runs `./strake refresh` daily in a clone that has root 1 and targets 1.
A colleague renews both, and publishes root 2 and targets 2. The next refresh then signs its
timestamp under root 2, and over targets 2.
"""

from release.repository.documents import location
from release.repository.errors import DamagedError
from release.repository.state import State, later_roots
from release.repository.store import Store
from release.signing.keys import KeyDirectory
from release.signing.keys.directory import PublishedKeys
from services.lib.trust.layout import KEYS


def with_published_keys(keys: KeyDirectory, store: Store, state: State | None) -> KeyDirectory:
    """Return the key directory, with the repository's root and targets where they are newer.

    `state` is the repository's metadata, or None if nothing is published yet. The "complete" roots
    and targets of a key directory are those that have all the signatures that they need.
    """
    if state is None:
        return keys
    roots = keys.complete_roots()
    later = later_roots(store, roots[-1].signed)
    if not later and state.targets.signed.version <= keys.complete_targets().signed.version:
        return keys
    targets = state.targets

    def key_file(name: str) -> bytes:
        path = store.targets / location(targets.signed.targets[f"{KEYS}/{name}"])
        if not path.is_file():
            raise DamagedError(f"{path} is missing", "restore it", command="./strake verify")
        return path.read_bytes()

    return keys.following(PublishedKeys((*roots, *later), targets, key_file))
