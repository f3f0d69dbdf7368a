"""Tests of the update policy."""

from __future__ import annotations

import datetime
from dataclasses import replace

import pytest

from services.lib.release.version import parse_version as v
from services.lib.trust.layout import Blob, Channel, Offer, Withdrawal
from services.update.errors import NotOfferedError
from services.update.install.choice import Grant, ReleaseCriteria, choose, in_rollout

NOW = datetime.datetime(2026, 12, 21, tzinfo=datetime.UTC)
MACHINES = 4000


def offer(version: str, barrier: str = "", rollout: int = 100) -> Offer:
    blob = Blob("x", "0" * 64, 1)
    return Offer(v(version), blob, blob, blob, NOW, v(barrier) if barrier else None, rollout)


def channel(*offers: Offer, withdrawn: str = "") -> Channel:
    gone = (Withdrawal(v(withdrawn), "it eats disks", NOW),) if withdrawn else ()
    ordered = tuple(sorted(offers, key=lambda one: one.version, reverse=True))
    return Channel("alpha", NOW, ordered, gone)


ONE, TWO, THREE = offer("1.0.0"), offer("2.0.0"), offer("3.0.0")


@pytest.mark.parametrize(
    ("available", "criteria", "chosen", "why"),
    [
        (channel(ONE, TWO), ReleaseCriteria(v("1.0.0")), "2.0.0", "newest"),
        (channel(ONE, TWO), ReleaseCriteria(v("2.0.0")), None, "2.0.0 is the newest"),
        (channel(ONE, TWO), ReleaseCriteria(v("9.0.0")), None, "newer than every release"),
        (channel(), ReleaseCriteria(v("1.0.0")), None, "no release"),
        (channel(ONE, TWO, THREE), ReleaseCriteria(v("1.0.0"), pin=v("2.0.0")), "2.0.0", "pinned"),
        (channel(ONE, TWO, THREE), ReleaseCriteria(v("2.0.0"), pin=v("2.0.0")), None, "as pinned"),
        (
            channel(ONE, TWO),
            ReleaseCriteria(v("2.0.0"), requested=v("1.0.0")),
            "1.0.0",
            "requested",
        ),
        (
            channel(ONE, TWO),
            ReleaseCriteria(v("2.0.0"), pin=v("2.0.0"), requested=v("1.0.0")),
            "1.0.0",
            "requested",
        ),
        (
            channel(ONE, TWO),
            ReleaseCriteria(v("1.0.0"), failed=[v("2.0.0")]),
            None,
            "was rolled back",
        ),
        (
            channel(ONE, TWO, THREE),
            ReleaseCriteria(v("1.0.0"), failed=[v("3.0.0")]),
            "2.0.0",
            "newest",
        ),
        (
            channel(ONE, replace(TWO, rollout=0)),
            ReleaseCriteria(v("1.0.0")),
            None,
            "0% of machines",
        ),
        (
            channel(ONE, TWO, offer("3.0.0", "2.0.0")),
            ReleaseCriteria(v("1.0.0")),
            "2.0.0",
            "requires 2.0.0",
        ),
        (
            channel(ONE, TWO, offer("3.0.0", "2.0.0")),
            ReleaseCriteria(v("2.0.0")),
            "3.0.0",
            "newest",
        ),
        (channel(ONE, offer("3.0.0", "2.0.0")), ReleaseCriteria(v("1.0.0")), None, "withdrawn"),
        (channel(ONE, withdrawn="2.0.0"), ReleaseCriteria(v("2.0.0")), None, "it eats disks"),
        (
            channel(ONE, TWO),
            ReleaseCriteria(v("1.0.0"), next_boot_version=v("2.0.0")),
            None,
            "2.0.0 is staged",
        ),
        (
            channel(ONE, TWO, THREE),
            ReleaseCriteria(v("1.0.0"), next_boot_version=v("2.0.0")),
            "3.0.0",
            "newest",
        ),
        (
            channel(ONE, TWO, THREE),
            ReleaseCriteria(v("2.0.0"), next_boot_version=v("1.0.0")),
            None,
            "rollback to 1.0.0",
        ),
        (
            channel(ONE, TWO, THREE),
            ReleaseCriteria(v("2.0.0"), requested=v("3.0.0"), next_boot_version=v("1.0.0")),
            "3.0.0",
            "requested",
        ),
        (
            channel(TWO, withdrawn="1.0.0"),
            ReleaseCriteria(v("2.0.0"), pin=v("1.0.0"), next_boot_version=v("1.0.0")),
            None,
            "is staged",
        ),
    ],
)
def test_choices(
    available: Channel, criteria: ReleaseCriteria, chosen: str | None, why: str
) -> None:
    found = choose(available, criteria)
    assert (str(found.offer.version) if found.offer else None) == chosen
    assert why in found.why


@pytest.mark.parametrize(
    ("version", "why"), [("5.0.0", "has no version"), ("2.0.0", "it eats disks")]
)
def test_requesting_an_unavailable_version_fails(version: str, why: str) -> None:
    with pytest.raises(NotOfferedError, match=why):
        choose(channel(ONE, withdrawn="2.0.0"), ReleaseCriteria(v("1.0.0"), requested=v(version)))


@pytest.mark.parametrize(
    "criteria",
    [
        pytest.param(ReleaseCriteria(v("1.0.0"), failed=[v("2.0.0")]), id="as a minimum version"),
        pytest.param(
            ReleaseCriteria(v("3.0.0"), failed=[v("2.0.0")], pin=v("2.0.0")), id="as a pin"
        ),
    ],
)
def test_failed_release_is_reinstalled_only_on_request(criteria: ReleaseCriteria) -> None:
    available = channel(ONE, TWO, offer("3.0.0", "2.0.0"))
    found = choose(available, criteria)
    assert (found.offer, "was rolled back" in found.why) == (None, True)
    assert choose(available, replace(criteria, requested=v("2.0.0"))).offer == TWO


def test_rollout_is_proportional_and_monotonic() -> None:
    machines = [f"machine {number}" for number in range(MACHINES)]
    before: set[str] = set()
    for percent in (0, 1, 10, 50, 100):
        now = {one for one in machines if in_rollout(one, replace(TWO, rollout=percent))}
        assert before <= now
        assert abs(len(now) - MACHINES * percent / 100) < MACHINES * 0.03
        before = now
    early = {one for one in machines if in_rollout(one, replace(TWO, rollout=10))}
    other = {one for one in machines if in_rollout(one, replace(THREE, rollout=10))}
    assert len(early & other) < len(early) / 2


@pytest.mark.parametrize(
    ("rollout", "wariness", "included"),
    [
        (0, 0.0, False),
        (1, 0.0, True),
        (6, 0.07, False),
        (7, 0.07, True),
        (99, 1.0, False),
        (100, 1.0, True),
    ],
)
def test_wariness_replaces_the_machines_own_place(
    rollout: int, wariness: float, included: bool
) -> None:
    criteria = ReleaseCriteria(v("1.0.0"), "abc", wariness=wariness)
    assert (
        choose(channel(offer("2.0.0", rollout=rollout)), criteria).offer is not None
    ) == included


def test_a_granted_hotfix_goes_only_to_the_machines_of_its_base():
    base = offer("2.0.0", rollout=50)
    hotfix = replace(offer("2.1.0", rollout=50), cohort=base.version)
    for machine in map(str, range(100)):
        criteria = ReleaseCriteria(ONE.version, machine, grant=Grant(hotfix.version, "granted"))
        expected = hotfix if in_rollout(machine, base) else None
        assert choose(channel(ONE, hotfix), criteria).offer == expected
