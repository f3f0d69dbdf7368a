"""Channel keys: test keys, thresholds, expiry, and the rotation of each kind of key."""

import json
from pathlib import Path

import pytest

from release.manifest import Policy
from release.repository import (
    RefusedError,
    Repository,
    add,
    refresh,
)
from release.repository.edit import Edit
from release.signing.keys import ThresholdError
from release.signing.keys.source import generate
from release.testkit import (
    DAY,
    HOUR,
    NOW,
    ONE,
    TWO,
    channel_of,
    make_release,
    make_repository,
    make_test_keys,
    pinned_root,
    publish,
    reopened,
    rotate_online_key,
)
from services.lib import trust
from services.lib.trust.layout import CHANNELS


@pytest.fixture
def repository(tmp_path: Path) -> Repository:
    return make_repository(tmp_path)


@pytest.mark.parametrize("channel", CHANNELS)
@pytest.mark.parametrize("marked", [True, False])
def test_test_keys_sign_only_alpha(channel: str, marked: bool, tmp_path: Path) -> None:
    keys = make_test_keys(tmp_path / "keys")
    if not marked:
        for path in keys.path.glob("1.*.json"):
            document = json.loads(path.read_text())
            _unmark(document)
            path.write_text(json.dumps(document))
        keys.sign(keys.ceremony_keys())
    repository = Repository(tmp_path / "repository", keys)
    release = make_release(tmp_path, ONE, keys)
    if channel == "alpha":
        add(repository, release, channel, Policy(), NOW)
        return
    with pytest.raises(RefusedError, match=f"must not sign {channel}"):
        add(repository, release, channel, Policy(), NOW)


def _unmark(value: object) -> None:
    if isinstance(value, dict):
        value.pop("x-strake-test-key", None)
        for inner in value.values():
            _unmark(inner)


def test_a_client_refuses_test_keys_for_stable(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    keys = make_test_keys(tmp_path / "keys")
    repository = Repository(tmp_path / "repository", keys)
    monkeypatch.setattr(Edit, "refuse_test_keys", lambda self, channel: None)
    publish(repository, tmp_path, ONE, "stable")
    with pytest.raises(trust.TestKeyError, match="stable is signed with test keys"):
        channel_of(repository, "stable")


def test_a_test_key_for_alpha_does_not_taint_the_others(tmp_path: Path) -> None:
    repository = make_repository(tmp_path)
    keyring = repository.keys.path / "keyring.toml"
    text = keyring.read_text().replace('"alpha-1"', '"alpha-2"')
    keyring.write_text(text.replace("file:private/alpha-1.pem", "test:alpha-1"))
    repository = reopened(repository)
    repository.keys.draft(NOW)
    repository.keys.sign(repository.keys.ceremony_keys())
    for channel, version in (("alpha", ONE), ("beta", TWO)):
        publish(repository, tmp_path, version, channel)
        assert channel_of(repository, channel).current is not None


def test_a_channel_with_a_threshold_of_two(tmp_path: Path) -> None:
    repository = make_repository(tmp_path)
    keyring = repository.keys.path / "keyring.toml"
    text = keyring.read_text() + "beta = 2\n"
    text = text.replace(
        "[threshold]",
        '[[key]]\nname = "beta-2"\nroles = ["beta"]\n'
        'uri = "file:private/beta-2.pem"\n\n[threshold]',
    )
    keyring.write_text(text)
    generate(repository.keys.path / "private/beta-2.pem")
    repository = reopened(repository)
    repository.keys.draft(NOW)
    repository.keys.sign(repository.keys.ceremony_keys())
    publish(repository, tmp_path, ONE, "beta")
    assert channel_of(repository, "beta").current is not None
    (repository.keys.path / "private/beta-2.pem").unlink()
    repository = reopened(repository)
    release = make_release(tmp_path, TWO, repository.keys)
    with pytest.raises(ThresholdError, match="beta requires 2 signatures, but only 1 keys"):
        add(repository, release, "beta", Policy(), NOW)


def test_refresh_re_signs_metadata_that_expires_soon(
    repository: Repository, tmp_path: Path
) -> None:
    publish(repository, tmp_path, ONE)
    assert refresh(repository, NOW + DAY) == ("timestamp",)
    assert refresh(repository, NOW + 10 * DAY) == ("snapshot", "timestamp")
    later = NOW + 70 * DAY
    with pytest.raises(trust.ExpiredError):
        channel_of(repository, "alpha", later)
    roles = ("alpha", f"alpha-{ONE}", "beta", "stable", "snapshot", "timestamp")
    assert refresh(repository, later) == roles
    assert channel_of(repository, "alpha", later).expires == later + 90 * DAY


def test_refresh_without_the_channels_key(repository: Repository, tmp_path: Path) -> None:
    """The host that refreshes has the online key, but not the channel's key."""
    publish(repository, tmp_path, ONE)
    (repository.keys.path / "private/alpha-1.pem").unlink()
    repository = reopened(repository)
    assert "alpha" not in refresh(repository, NOW + 70 * DAY)
    assert refresh(repository, NOW + 91 * DAY)[-1] == "timestamp"
    with pytest.raises(trust.ExpiredError):
        channel_of(repository, "alpha", NOW + 91 * DAY)
    assert channel_of(repository, "stable", NOW + 91 * DAY).expires > NOW + 91 * DAY


def test_refresh_succeeds_when_only_a_release_has_expired(
    repository: Repository, tmp_path: Path
) -> None:
    """The channel's key is missing. All machines need the timestamp, but few an old release."""
    publish(repository, tmp_path, ONE)
    later = NOW + 80 * DAY
    refresh(repository, NOW + 20 * DAY)
    add(repository, make_release(tmp_path, TWO, repository.keys), "alpha", Policy(), later)
    (repository.keys.path / "private/alpha-1.pem").unlink()
    repository = reopened(repository)
    assert refresh(repository, later + 15 * DAY)[-1] == "timestamp"
    assert channel_of(repository, "alpha", later + 15 * DAY).current is not None


def test_the_online_key_is_replaced(repository: Repository, tmp_path: Path) -> None:
    publish(repository, tmp_path, ONE)
    assert channel_of(repository, "alpha").current is not None
    keys = rotate_online_key(repository.keys, NOW + HOUR)
    rotated = Repository(repository.store.directory, keys)
    assert "2.root" in refresh(rotated, NOW + HOUR)
    for cache in ("cache", "fresh"):
        assert channel_of(rotated, "alpha", NOW + HOUR, cache).current is not None


def replace_key(repository: Repository, role: str) -> Repository:
    """Put a new key for a role into the keyring, without signing anything."""
    generate(repository.keys.path / f"private/{role}-2.pem")
    keyring = repository.keys.path / "keyring.toml"
    keyring.write_text(keyring.read_text().replace(f"{role}-1", f"{role}-2"))
    return reopened(repository)


def test_a_channels_key_is_replaced(repository: Repository, tmp_path: Path) -> None:
    publish(repository, tmp_path, ONE)
    assert channel_of(repository, "alpha").current is not None
    rotated = replace_key(repository, "alpha")
    (draft,) = rotated.keys.draft(NOW + HOUR)
    assert draft.role == "targets"
    rotated.keys.sign(rotated.keys.ceremony_keys())
    signed = refresh(rotated, NOW + HOUR)
    assert {"targets", "alpha", f"alpha-{ONE}", "snapshot", "timestamp"} == set(signed)
    for cache in ("cache", "fresh"):
        assert channel_of(rotated, "alpha", NOW + HOUR, cache).current is not None


def test_the_targets_key_is_replaced(repository: Repository, tmp_path: Path) -> None:
    publish(repository, tmp_path, ONE)
    assert channel_of(repository, "alpha").current is not None
    rotated = replace_key(repository, "targets")
    rotated.keys.draft(NOW + HOUR)
    rotated.keys.sign(rotated.keys.ceremony_keys())
    assert set(refresh(rotated, NOW + HOUR)) == {"2.root", "targets", "snapshot", "timestamp"}
    for cache in ("cache", "fresh"):
        assert channel_of(rotated, "alpha", NOW + HOUR, cache).current is not None


def test_a_cut_right_after_a_channels_key_was_replaced(
    repository: Repository, tmp_path: Path
) -> None:
    """The cut also re-signs the metadata that the old key signed."""
    publish(repository, tmp_path, ONE)
    rotated = replace_key(repository, "alpha")
    rotated.keys.draft(NOW)
    rotated.keys.sign(rotated.keys.ceremony_keys())
    publish(rotated, tmp_path, TWO)
    refresh(rotated, NOW + HOUR)
    directory = rotated.store.directory
    source = trust.Source.at(str(directory))
    root = pinned_root(rotated.keys)
    with trust.session(tmp_path / "cache", root, source, NOW + HOUR) as session:
        assert [offer.version for offer in session.channel("alpha").offers] == [TWO, ONE]
        for version in (ONE, TWO):
            assert session.files("alpha", version)


@pytest.mark.parametrize("role", ["root", "targets"])
def test_nothing_is_signed_under_an_expired_document(
    repository: Repository, tmp_path: Path, role: str
) -> None:
    """Signing works again once the key holders have renewed the document."""
    publish(repository, tmp_path, ONE)
    later = NOW + 366 * DAY
    other = "targets" if role == "root" else "root"
    repository.keys.draft(NOW + 30 * DAY, (other,))
    repository.keys.sign(repository.keys.ceremony_keys())
    with pytest.raises(RefusedError, match=rf"{role} version \d expired on 2027-11-21") as caught:
        refresh(repository, later)
    assert "--renew" in caught.value.hint
    repository.keys.draft(later, (role,))
    repository.keys.sign(repository.keys.ceremony_keys())
    refresh(repository, later)
    assert channel_of(repository, "alpha", later).current is not None
