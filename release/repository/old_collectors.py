"""Keep the garbage collector of commit 3e2dd324 and earlier away from a brand's own channels.

It takes their files for unreferenced, and a hotfix branch of an old release still runs it. Before
it removes anything, it replaces the file that holds its record. A directory of that name makes it
fail there, after its `refresh` has signed the timestamp. Those commits cannot use a bucket.
"""

from __future__ import annotations

from pathlib import Path

from release.repository import unreferenced
from release.repository.state import State
from release.repository.store import Store
from services.lib.trust.layout import CHANNELS

_RECORD = "record.json"


def record_path(store: Store) -> Path:
    """Return the file that holds the record of unreferenced files."""
    path = store.directory / unreferenced.FILE
    return path / _RECORD if not store.is_bucket and path.is_dir() else path


def stop_old_collectors(store: Store, state: State) -> None:
    """Move the record into a directory if a brand's own channel has a release. Needs the lock."""
    path = store.directory / unreferenced.FILE
    if store.is_bucket or path.is_dir():
        return
    own = (state.channel(name) for name in state.channel_names() if name not in CHANNELS)
    if any(channel and channel.offers for channel in own):
        record = path.read_bytes() if path.exists() else b"{}"
        path.unlink(missing_ok=True)
        store.replace(path / _RECORD, record)
