import pytest

from release.repository import promote, withdraw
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
        (Settings(channel="lts2027"), status.State()),
    ],
)
def test_other_machines_keep_their_channel(settings, state):
    assert settings.channel_source(state) != "undecided"


def test_an_image_from_stable_takes_no_alpha_even_after_its_withdrawal(tmp_path):
    repository = make_repository(tmp_path)
    for version in (ONE, TWO):
        publish(repository, tmp_path / "cut", version)
    promote(repository, ONE, "alpha", "stable", NOW)
    withdraw(repository, ONE, "broken", NOW)
    disk = SmallMachine(tmp_path, small_release(tmp_path, str(ONE))).machine
    root, path = repository.keys.path / "1.root.json", tmp_path / "state.json"
    installer = ThisMachine(disk, lambda source: Repository(source, root, tmp_path / "work", NOW))
    settings = Settings(channel="alpha", server=f"file://{tmp_path}/served")
    engine = Engine(
        Environment(lambda: installer, lambda: settings, print, print, "boot", lambda: NOW, path)
    )
    with pytest.raises(StrakeError):
        engine.update()
    assert settings.channel_source(status.load(path)) == "undecided"
    repository.store.directory.rename(tmp_path / "served")
    assert engine.update().staged is None
    assert status.load(path).followed == "stable"
    assert settings.channel_source(status.load(path)) == "release"
