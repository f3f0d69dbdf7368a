"""Which repository and channel the upgrade from the previous release uses."""

import datetime
from dataclasses import replace

import pytest

from release.manifest import Policy
from release.repository import add
from release.testkit import ONE, THREE, TWO, make_release, make_repository
from tests.harness.releases import keys as signing
from tests.harness.releases import repository as scratch_repository
from tests.harness.scenario.context import Context
from tests.harness.under_test import NotApplicable, PublishedSubject
from tests.updates import previous
from tools.vm import Image, Programs

NOW = datetime.datetime.now(datetime.UTC)
IMAGE = Image(None, None, None, None, "")


@pytest.fixture
def real(tmp_path):
    """A repository with private keys, in which stable has the first release."""
    repository = make_repository(tmp_path, NOW)
    add(repository, make_release(tmp_path, ONE, repository.keys), "stable", Policy(), NOW)
    (tmp_path / "root.json").write_bytes(signing.trusted_root(repository.keys))
    return repository


@pytest.fixture
def choose(real, tmp_path, monkeypatch):
    monkeypatch.setattr(scratch_repository, "_delta", lambda *_: None)
    old = PublishedSubject(
        tmp_path / str(ONE), tmp_path, None, real.store.directory, tmp_path / "root.json"
    )
    with Context.opened(None, print, lambda: Programs(tmp_path)) as context:
        yield lambda new: previous.choose_setup(
            context, IMAGE, old, replace(old, directory=new.directory)
        )


def test_real_repository_is_used_with_the_root_of_the_image(real, choose, tmp_path):
    add(real, new := make_release(tmp_path, TWO, real.keys), "beta", Policy(), NOW)
    setup, old_channel = choose(new)
    assert (setup.server.directory, setup.trusted_root) == (real.store.directory, None)
    assert (old_channel, setup.channel) == ("stable", "beta")


def test_staged_release_is_served_with_test_keys_that_the_machine_trusts(real, choose, tmp_path):
    setup, old_channel = choose(make_release(tmp_path, TWO, real.keys))
    offered = {path.name for path in (setup.server.directory / "targets/alpha").iterdir()}
    assert (offered, old_channel, setup.channel) == ({str(ONE), str(TWO)}, "alpha", "alpha")
    assert setup.trusted_root not in (None, signing.trusted_root(real.keys))


def test_update_that_the_minimum_version_forbids_is_not_applicable(real, choose, tmp_path):
    add(real, make_release(tmp_path, TWO, real.keys), "beta", Policy(), NOW)
    add(real, new := make_release(tmp_path, THREE, real.keys), "beta", Policy(TWO), NOW)
    with pytest.raises(NotApplicable, match=f"older than {TWO}"):
        choose(new)
