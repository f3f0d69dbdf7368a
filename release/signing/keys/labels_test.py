"""Key names and markers are stored next to the keys, so that a key ID is the digest of its key.

Version 1 of the default brand's root and targets stores them inside the keys, like release 351.
"""

import hashlib
import json
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from securesystemslib.formats import encode_canonical
from tuf.api.metadata import Metadata, Root

from release.repository import Repository, refresh
from release.rules.policy import QualificationPolicy
from release.signing.keys import KeyDirectory, make_test_keyring, write_keyring
from release.testkit import (
    NOW,
    ONE,
    TWO,
    channel_of,
    fail_on_prompt,
    make_keys,
    make_test_keys,
    pinned_root,
    publish,
    reopened,
)
from services.lib import trust

BRAND = Path("os/brands/strake/trust")


def named_keys(value: Any) -> Iterator[tuple[str, Any]]:
    """Yield the ID and content of every key in a JSON document."""
    if isinstance(value, dict):
        if isinstance(value.get("keys"), dict):
            yield from value["keys"].items()
        for inner in value.values():
            yield from named_keys(inner)


def wrong_ids(path: Path) -> list[str]:
    """Return the key IDs that a client would reject after recomputing them (TUF spec, 4.2)."""
    keys = named_keys(json.loads(path.read_text())["signed"])
    digests = {
        i: hashlib.sha256(str(encode_canonical(key)).encode()).hexdigest() for i, key in keys
    }
    return [keyid for keyid, digest in digests.items() if keyid != digest]


@pytest.mark.parametrize("make_keys", [make_keys, make_test_keys], ids=["own", "test"])
def test_key_ids_match_the_ids_that_clients_compute(
    tmp_path: Path, make_keys: Callable[[Path], KeyDirectory]
) -> None:
    repository = Repository(tmp_path / "repository", make_keys(tmp_path / "keys"))
    publish(repository, tmp_path, ONE)
    documents = list(repository.store.metadata.iterdir())
    assert sum(len(list(named_keys(json.loads(path.read_text())))) for path in documents) > 5
    assert [path.name for path in documents if wrong_ids(path)] == []


@pytest.fixture
def released(tmp_path: Path) -> Repository:
    """Return a repository that uses version 1 of the default brand's root and targets."""
    write_keyring(tmp_path / "keys", make_test_keyring())  # It had no qualifier then.
    for name in ("1.root.json", "1.targets.json"):
        shutil.copyfile(BRAND / name, tmp_path / "keys" / name)
    shutil.copytree(BRAND / "keys", tmp_path / "keys/keys")
    assert wrong_ids(tmp_path / "keys/1.root.json")
    keys = KeyDirectory(tmp_path / "keys", fail_on_prompt)
    return Repository(tmp_path / "repository", keys)


def test_the_default_brand_requires_every_check(tmp_path: Path) -> None:
    keys = KeyDirectory(shutil.copytree(BRAND, tmp_path / "keys"), fail_on_prompt)
    assert keys.keyring.qualification == QualificationPolicy("long")
    assert keys.draft(NOW) == ()
    assert len(keys.public_keys("qualifiers")) == 1


def test_an_old_ceremony_needs_no_new_signatures(released: Repository) -> None:
    assert released.keys.draft(NOW) == ()
    assert released.keys.drafts()[0].signatures[0].signed == ("root-1", "root-2", "root-3")


def test_an_old_repository_can_be_renewed(released: Repository, tmp_path: Path) -> None:
    """Clients that pin the old root follow the renewal, with or without a metadata cache."""
    publish(released, tmp_path, ONE)
    assert channel_of(released, "alpha").current is not None
    released.keys.draft(NOW, ("root", "targets"))
    released.keys.sign(released.keys.ceremony_keys())
    renewed = reopened(released)
    assert {"2.root", "targets"} <= set(refresh(renewed, NOW))
    publish(renewed, tmp_path, TWO)
    assert [path.name for path in renewed.store.metadata.glob("2.*") if wrong_ids(path)] == []
    source = trust.Source.at(str(renewed.store.directory))
    for cache in ("cache", "fresh"):
        root = pinned_root(renewed.keys)
        with trust.session(tmp_path / cache, root, source, NOW) as session:
            assert session.root.version == 2
            assert session.test_keys_sign("alpha")
            assert [each.version for each in session.channel("alpha").offers] == [TWO, ONE]


def test_the_brands_roots_form_a_chain() -> None:
    old, new = (Metadata[Root].from_bytes((BRAND / f"{n}.root.json").read_bytes()) for n in (1, 2))
    for verifier in (old, new):
        verifier.signed.verify_delegate("root", new.signed_bytes, new.signatures)
    assert not wrong_ids(BRAND / "2.root.json") + wrong_ids(BRAND / "2.targets.json")
