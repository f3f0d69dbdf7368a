import random
from dataclasses import replace

import pytest

from release.testkit import NOW
from services.lib.release.architectures import ARM64, X86_64
from services.lib.release.version import Version
from services.lib.trust.layout import Blob, Channel, FlavorFiles, Offer
from services.update.errors import UnsupportedError
from services.update.install.architecture import choose_built
from services.update.install.choice import Grant, ReleaseCriteria, choose

BLOB = Blob("file", "0" * 64, 1)
ONE, TWO, THREE = (Version(number, 0, 0) for number in (1, 2, 3))


def offer(version, *, arm, **more):
    others = (FlavorFiles("metal", BLOB, BLOB, ARM64),) if arm else ()
    return Offer(version, BLOB, BLOB, BLOB, NOW, architectures=others, **more)


def channel(*offers):
    return Channel("stable", NOW, tuple(sorted(offers, key=lambda e: e.version, reverse=True)))


def test_a_release_without_the_architecture_is_passed_over_and_named():
    offered = channel(offer(TWO, arm=True), offer(THREE, arm=False))
    choice = choose_built(offered, ReleaseCriteria(ONE), ARM64)
    assert choice.offer.version == TWO
    assert "3.0.0 has no build for arm64" in choice.why
    choice = choose_built(offered, ReleaseCriteria(TWO), ARM64)
    assert choice.offer is None
    assert choice.why == "3.0.0 has no build for arm64: waiting for a release that has one"


def test_a_minimum_version_without_the_architecture_is_not_skipped():
    offered = channel(offer(TWO, arm=False), offer(THREE, arm=True, barrier=TWO))
    choice = choose_built(offered, ReleaseCriteria(ONE), ARM64)
    assert choice.offer is None
    assert choice.why == "3.0.0 requires 2.0.0 first, but that has no build for arm64"


@pytest.mark.parametrize("wish", [{"requested": TWO}, {"pin": TWO}, {"grant": Grant(TWO, "go")}])
def test_a_named_release_without_the_architecture_is_refused(wish):
    with pytest.raises(UnsupportedError, match="it needs arm64, and that release has only: x86-64"):
        choose_built(channel(offer(TWO, arm=False)), ReleaseCriteria(ONE, **wish), ARM64)


def test_x86_64_chooses_as_ever_and_arm64_only_what_it_can_boot():
    dice = random.Random(1)
    versions = [Version(number, 0, 0) for number in range(1, 8)]
    for _ in range(500):
        offers = [
            offer(each, arm=dice.random() < 0.6, rollout=dice.choice((0, 100, 100)))
            for each in dice.sample(versions, dice.randrange(7))
        ]
        floors = (dice.choice([None, *(v for v in versions if v < e.version)]) for e in offers)
        offered = channel(*(replace(e, barrier=f) for e, f in zip(offers, floors, strict=True)))
        criteria = ReleaseCriteria(dice.choice(versions), failed=dice.sample(versions, 1))
        assert choose_built(offered, criteria, X86_64) == choose(offered, criteria)
        if chosen := choose_built(offered, criteria, ARM64).offer:
            assert chosen.architectures
            assert chosen.version > criteria.running >= (chosen.barrier or ONE)
