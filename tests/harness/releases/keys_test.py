import datetime
from pathlib import Path

import pytest

from release.signing.keys import is_test_key
from release.testkit import make_keys
from tests.harness.releases import keys
from tools.brand.image_files import PINNED_ROOT


@pytest.fixture
def private_keys(tmp_path):
    return make_keys(tmp_path / "private", datetime.datetime.now(datetime.UTC))


def pinning(monkeypatch, root):
    monkeypatch.setattr(keys, "read_slot", lambda *_: {PINNED_ROOT: root})
    return Path("root.slot")


def test_only_an_image_that_pins_other_keys_gets_the_test_root(private_keys, tmp_path, monkeypatch):
    signing = keys.signing_keys(tmp_path / "keys")
    default_brand = pinning(monkeypatch, (signing.path / "1.root.json").read_bytes())
    assert keys.root_to_install(default_brand, signing) is None
    other_brand = pinning(monkeypatch, keys.trusted_root(private_keys))
    assert keys.root_to_install(other_brand, signing) == keys.trusted_root(signing)


def test_private_keys_of_the_default_brand_are_never_used(private_keys, tmp_path, monkeypatch):
    monkeypatch.setattr(keys, "_DEFAULT_BRAND", private_keys.path)
    root = keys.signing_keys(tmp_path / "keys").complete_roots()[-1]
    assert all(map(is_test_key, root.signed.keys.values()))
