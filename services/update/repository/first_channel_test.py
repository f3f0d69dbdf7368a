import datetime

import pytest

from release.repository import promote, refresh, withdraw
from release.testkit import NOW, ONE, TWO, make_repository, publish
from services.lib.errors import StrakeError
from services.update.agent.engine import Engine, Environment
from services.update.agent.installer import ThisMachine
from services.update.install.attempt import Repository
from services.update.machine import status
from services.update.repository.first_channel import choose_channel
from services.update.settings import Settings
from services.update.testkit import SmallMachine, small_release

ALPHA, BETA, STABLE = (f"{name}-{ONE}.json" for name in ("alpha", "beta", "stable"))
CHOSEN = status.State(followed="alpha", chosen_for=ONE)
OTHER = "stable-1.0.0.json"


def choose(**servers):
    def roles_at(name):
        if name not in servers:
            raise StrakeError("no answer")
        return servers[name]

    return choose_channel("alpha", ONE, roles_at)


def test_the_most_stable_channel_wins():
    assert choose(stable=[ALPHA, BETA, STABLE]) == "stable"
    assert choose(stable=[ALPHA, OTHER], beta=[ALPHA, BETA, OTHER]) == "beta"
    assert choose(alpha=[ALPHA, STABLE]) == "stable"
    assert choose(alpha=[ALPHA]) == "alpha"


@pytest.mark.parametrize(
    "servers", [{}, {"alpha": [ALPHA, OTHER]}, dict.fromkeys(("alpha", "beta", "stable"), (OTHER,))]
)
def test_nothing_is_guessed(servers):
    with pytest.raises(StrakeError):
        choose(**servers)


@pytest.mark.parametrize(
    ("settings", "state"),
    [
        (Settings(channel="alpha", channel_is_explicit=True), status.State()),
        (Settings(channel="alpha", group="web"), status.State()),
        (Settings(channel="alpha"), status.State(followed="alpha")),
        (Settings(channel="alpha"), status.State(last_check=NOW)),
        (Settings(channel="alpha"), CHOSEN.after_staging(TWO, ONE, "boot", NOW)),
        (Settings(channel="lts2027"), status.State()),
    ],
)
def test_other_machines_keep_their_channel(settings, state):
    assert not settings.is_channel_undecided(state)


def new_machine(directory, repository, settings, now=NOW):
    disk = SmallMachine(directory, small_release(directory, str(ONE))).machine
    root = repository.keys.path / "1.root.json"
    path = directory / "state.json"
    installer = ThisMachine(disk, lambda source: Repository(source, root, directory / "work", now))
    return Engine(
        Environment(lambda: installer, lambda: settings, print, print, "boot", lambda: now, path)
    )


@pytest.mark.parametrize(("asked", "followed"), [("", "stable"), ("alpha", "alpha")])
def test_a_promotion_that_arrives_late_counts_unless_the_owner_has_chosen(
    tmp_path, asked, followed
):
    repository = make_repository(tmp_path)
    publish(repository, tmp_path / "cut", ONE)
    settings = Settings(channel="alpha", server=repository.store.directory.as_uri())
    engine = new_machine(tmp_path, repository, settings)
    engine.update()
    engine.update(channel=asked)
    promote(repository, ONE, "alpha", "stable", NOW)
    engine.update()
    assert status.load(tmp_path / "state.json").followed == followed


def test_an_image_from_stable_takes_no_alpha_even_after_its_withdrawal(tmp_path):
    repository = make_repository(tmp_path)
    for version in (ONE, TWO):
        publish(repository, tmp_path / "cut", version)
    promote(repository, ONE, "alpha", "stable", NOW)
    withdraw(repository, ONE, "broken", NOW)
    settings = Settings(channel="alpha", server=f"file://{tmp_path}/served")
    engine = new_machine(tmp_path, repository, settings)
    path = tmp_path / "state.json"
    with pytest.raises(StrakeError):
        engine.update()
    assert settings.channel_source(status.load(path)) == "undecided"
    repository.store.directory.rename(tmp_path / "served")
    assert engine.update().staged is None
    assert status.load(path).followed == "stable"
    assert settings.channel_source(status.load(path)) == "release"


@pytest.mark.parametrize("is_promoted", [True, False])
def test_a_mirror_that_is_older_than_the_machine_decides_nothing(tmp_path, is_promoted):
    repository = make_repository(tmp_path)
    for version in (ONE, TWO):
        publish(repository, tmp_path / "cut", version)
    later = NOW + datetime.timedelta(hours=2)
    settings = Settings(channel="alpha", server=repository.store.directory.as_uri())
    engine = new_machine(tmp_path, repository, settings, later)
    assert "waiting for metadata" in engine.update(periodic=True).why
    for operation in (engine.update, engine.preview):
        with pytest.raises(StrakeError, match="may have been promoted from alpha"):
            operation()
    if is_promoted:
        promote(repository, ONE, "alpha", "stable", NOW)
        assert "newest release in stable" in engine.update(periodic=True).why
    else:
        refresh(repository, later)
        assert engine.preview().version == TWO
