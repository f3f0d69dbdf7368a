"""The test keys that sign a scenario's repository, and the root with which a machine trusts them.

An image accepts only updates that its pinned TUF root vouches for. The default brand pins the
public test keys. Any other brand pins keys that a test host does not have, so its machines get the
test root mounted over their own; see `UpdateSetup.trusted_root`. The image itself stays as it is.
"""

import datetime
import json
from pathlib import Path

from release.contents.slot_files import read_slot
from release.signing.keys import KeyDirectory, is_test_key, make_test_keyring, write_keyring
from tools.brand.image_files import PINNED_ROOT

_DEFAULT_BRAND = Path(__file__).resolve().parents[3] / "os/brands/strake/trust"
_CEREMONY_AGE = datetime.timedelta(days=365)
"""Scenarios also publish in the past."""


def signing_keys(directory: Path) -> KeyDirectory:
    """Return the default brand's keys if they are test keys, or else create some in `directory`."""
    own = KeyDirectory(_DEFAULT_BRAND, input)
    if all(map(is_test_key, own.complete_roots()[-1].signed.keys.values())):
        return own
    write_keyring(directory, make_test_keyring())
    keys = KeyDirectory(directory, input)
    keys.draft(datetime.datetime.now(datetime.UTC) - _CEREMONY_AGE)
    keys.sign(keys.ceremony_keys())
    return keys


def trusted_root(keys: KeyDirectory) -> bytes:
    """Return the newest root of the keys."""
    return keys.complete_roots()[-1].to_bytes()


def root_to_install(slot: Path | None, keys: KeyDirectory) -> bytes | None:
    """Return the root that a machine needs to trust the keys, or None if its slot pins one."""
    pinned = read_slot(slot, [PINNED_ROOT]).get(PINNED_ROOT) if slot else None
    roots = [json.loads(root.to_bytes())["signed"] for root in keys.complete_roots()]
    return None if pinned and json.loads(pinned)["signed"] in roots else trusted_root(keys)
