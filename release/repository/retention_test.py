import datetime
import random
from dataclasses import replace

import pytest

from release.assurance.verify import Selection, verify
from release.manifest import Policy
from release.repository import (
    DeltaGenerator,
    RefusedError,
    RepositoryError,
    add,
    collect_garbage,
    promote,
    refresh,
    roll_out,
    settings,
)
from release.repository.settings import Settings
from release.rules.gates import GateRules
from release.rules.model import ChannelState
from release.rules.pruning import kept_releases
from release.rules.requests import Proposal
from release.testkit import DAY, NOW, bootable_files, make_release, make_repository, pinned_root
from services.lib import trust
from services.lib.release.version import Version
from services.update.install.choice import ReleaseCriteria, choose

IMAGES = {"strake.root.erofs", "strake.efi", "strake.raw.zst"}


def v(number):
    return Version(number, 0, 0)


def generate(old, new, path):
    path.write_bytes(old.slot.read_bytes()[:9] + new.uki.read_bytes()[:9])
    return "ab" * 32


@pytest.fixture
def repository(tmp_path):
    return make_repository(tmp_path)


def cut(repository, number, barrier=None, rollout=100, deltas=None):
    place, version = repository.store.directory.parent, v(number)
    release = make_release(place, version, repository.keys, bootable_files(version))
    policy = Policy(barrier and v(barrier), rollout)
    add(repository, release, "alpha", policy, NOW, delta_generator=deltas)


def keep(repository, count):
    settings.change(repository.store, lambda _: Settings(keep_releases=count))


def images(repository, channel="alpha"):
    """Return the images that the metadata lists for each release."""
    state = repository.state()
    return {
        int(str(offer.version).partition(".")[0]): IMAGES
        & {p.rpartition("/")[2] for p in state.roles[f"{channel}-{offer.version}"].signed.targets}
        for offer in state.channel(channel).offers
    }


def whole(repository, channel="alpha"):
    return {number for number, names in images(repository, channel).items() if names == IMAGES}


def test_old_images_go_after_the_grace_period_and_the_rest_verifies(repository, tmp_path):
    for number in range(1, 6):
        cut(repository, number)
    refresh(repository, NOW)
    assert whole(repository) == {1, 2, 3, 4, 5}
    keep(repository, 1)
    refresh(repository, NOW)
    payload = IMAGES - {"strake.raw.zst"}
    assert images(repository) == {5: IMAGES, 4: payload, 3: payload, 2: set(), 1: set()}
    collect_garbage(repository, NOW)
    folder = repository.store.targets / "alpha/1.0.0"
    assert list(folder.glob("*.erofs"))
    collect_garbage(repository, NOW + 14 * DAY)
    assert not list(folder.glob("*.erofs"))
    assert all(list(folder.glob(f"*.{name}")) for name in ("uki.json", "strake.efi.sigstore.json"))
    location = str(repository.store.directory)
    source, root = trust.Source.at(location), pinned_root(repository.keys)
    with trust.session(tmp_path / "cache", root, source, NOW) as session:
        report = verify(session, location, Selection(), tmp_path)
    assert list(report.problems) == []
    assert set(report.releases[-1].pruned) == IMAGES


def test_what_channels_and_barriers_need_stays(repository):
    cut(repository, 1)
    cut(repository, 2)
    cut(repository, 3, barrier=2)
    for number in (4, 5, 6, 7):
        cut(repository, number)
    cut(repository, 8, rollout=10)
    promote(repository, v(1), "alpha", "stable", NOW)
    promote(repository, v(5), "alpha", "beta", NOW)
    keep(repository, 1)
    refresh(repository, NOW)
    assert whole(repository) == {1, 2, 5, 6, 7, 8}
    for refused in (
        lambda: promote(repository, v(4), "alpha", "beta", NOW),
        lambda: roll_out(repository, v(4), "alpha", NOW, 50),
        lambda: cut(repository, 9, barrier=4),
    ):
        with pytest.raises(RefusedError, match="retention has removed its images"):
            refused()


def test_a_brands_channel_is_whole_until_its_support_ends(repository):
    for number in range(1, 4):
        cut(repository, number)
    state, end = repository.state().for_rules(NOW), datetime.date(2030, 6, 30)

    def kept(published, own, today):
        listing = replace(state.channel("alpha").listing, name="lts")
        line = ChannelState(listing, GateRules(support_end=published))
        with_line = replace(state, channels={**state.channels, "lts": line})
        return len(
            kept_releases(with_line, Proposal({"lts": GateRules(support_end=own)}), 1, today)
        )

    assert kept(None, None, end) == kept(end, end, end - DAY) == kept(end + DAY, end, end) == 3
    assert kept(end, end, end) == 1


def test_an_idle_beta_keeps_nothing_that_stable_has_passed(repository):
    for number in range(1, 5):
        cut(repository, number)
        promote(repository, v(number), "alpha", "stable", NOW)
    promote(repository, v(1), "alpha", "beta", NOW)
    keep(repository, 1)
    refresh(repository, NOW)
    assert whole(repository) == {1, 4}


@pytest.mark.costly
@pytest.mark.parametrize("seed", range(2))
def test_whatever_a_machine_chooses_or_a_delta_starts_from_is_there(repository, seed):
    dice = random.Random(seed)
    keep(repository, dice.randint(1, 2))
    for number in range(1, 10):
        barrier = dice.choice([*whole(repository), None]) if dice.random() < 0.2 else None
        cut(repository, number, barrier, dice.choice([100, 100, 50, 0]), DeltaGenerator(generate))
        state, listed = repository.state(), images(repository)
        channel = state.channel("alpha")
        for running in range(number):
            failed = [v(number)] if dice.random() < 0.3 else []
            criteria = ReleaseCriteria(v(running), wariness=dice.random(), failed=failed)
            if offer := choose(channel, criteria).offer:
                assert listed[int(str(offer.version).partition(".")[0])] == IMAGES
                for path in state.roles[f"alpha-{offer.version}"].signed.targets:
                    if "/from-" in path:
                        old = int(path.rpartition("from-")[2].partition(".")[0])
                        assert "strake.root.erofs" in listed[old]
    assert len(whole(repository)) < 9


@pytest.mark.parametrize("text", [b"[]", b"{", b'{"keep_releases": 0}', b'{"public_url": 1}'])
def test_malformed_settings_are_named(repository, text):
    (repository.store.directory / settings.FILE).write_bytes(text)
    with pytest.raises(RepositoryError, match=r"\.settings\.json is malformed"):
        refresh(repository, NOW)
