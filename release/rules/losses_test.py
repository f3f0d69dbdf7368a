"""A team whose packages sometimes go back, with and without a decision."""

import datetime
import random
from collections import Counter

import pytest

from release.errors import RefusedError
from release.manifest import Policy
from release.rules.checks import Waiver
from release.rules.decide import decide
from release.rules.losses import with_losses_accepted
from release.rules.model import ChannelState, PublishedState
from release.rules.requests import AddRelease, Loss, Proposal, ReleaseFacts, SetRollout
from release.rules.routes import update_routes
from services.lib.release.version import Version
from services.lib.trust.layout import Blob, Channel, Offer

NOW = datetime.datetime(2027, 1, 1, tzinfo=datetime.UTC)
CHANNELS = ("alpha", "beta", "stable")


class Team:
    def __init__(self):
        never = NOW + datetime.timedelta(days=9999)
        self.state = PublishedState({n: ChannelState(Channel(n, never)) for n in CHANNELS})
        self.packages = {}

    def older(self, channel, packages):
        current = self.state.channel(channel).listing.current
        has = self.packages[current.version] if current else {}
        return {name: has[name] for name in has if packages[name] < has[name]}

    def add(self, channel, version, packages, waived=(), source="", rollout=None):
        current = self.state.channel(channel).listing.current
        losses = tuple(
            Loss(
                name=f"package:{name}",
                summary="would take away",
                release=current.version,
                before=str(had),
                after=str(packages[name]),
            )
            for name, had in self.older(channel, packages).items()
        )
        blob = Blob("file", str(version), 1)
        waiver = Waiver(tuple(f"package:{name}" for name in waived), f"decided for {version}")
        request = AddRelease(
            channel,
            Offer(version, blob, blob, blob, NOW),
            Policy(rollout=rollout),
            source,
            ReleaseFacts(losses=losses),
            waiver,
        )
        change = self.ask(request)
        self.packages[version] = packages
        return change

    def ask(self, request):
        change = decide(self.state, Proposal(), request, NOW)
        self.state = change.state
        return change


@pytest.mark.costly
def test_one_decision_is_enough_and_none_is_not():
    counts = Counter()
    for seed in range(60):
        dice, team, packages = random.Random(seed), Team(), {"podman": 50, "openssl": 50}
        for build in range(1, 16):
            version = Version(build, 0, 0)
            packages = {n: v + dice.choice((0, 0, 1, 2, -1, -2)) for n, v in packages.items()}
            older = sorted(team.older("alpha", packages))
            if older:
                with pytest.raises(RefusedError, match="would take away"):
                    team.add("alpha", version, packages, older[1:])
                counts["an undecided loss blocks"] += 1
            team.add("alpha", version, packages, older)
            channel = dice.choice(("beta", "stable", "", ""))
            if not channel:
                continue
            lost = team.older(channel, packages)
            team.add(channel, version, packages, source="alpha")
            published = [
                e
                for e in team.state.channel(channel).exemptions
                if e.what.startswith(f"{version} ")
            ]
            assert len(published) == len(lost), seed
            assert all(exemption.why.startswith("decided for") for exemption in published)
            counts["a decision follows"] += len(lost)
            counts["to a later release"] += bool(lost and not older)
    assert len(counts) == 3 and all(counts.values()), counts


def test_a_decision_covers_no_later_fix():
    team = Team()
    one, two = Version(1, 0, 0), Version(2, 0, 0)
    team.add("alpha", one, {"podman": 20})
    team.add("stable", one, {"podman": 20}, source="alpha")
    team.add("alpha", two, {"podman": 10}, ["podman"])
    team.add("stable", Version(1, 2, 0), {"podman": 21})
    with pytest.raises(RefusedError) as refused:
        team.add("stable", two, {"podman": 10}, source="alpha")
    assert "--waive package:podman --why" in refused.value.hint


def routes(change, channel="stable"):
    found = update_routes(change.state.channel(channel), change.before.channel(channel))
    return list(map(str, found))


@pytest.mark.parametrize(
    ("rollout", "expected"),
    [
        (None, "2.0.0 → 2.2.0, for 100 %"),
        (10, "2.0.0 → 2.2.0, for 20 %"),
    ],
)
def test_the_effect_of_a_hotfix_on_the_machines_of_its_base(rollout, expected):
    team = Team()
    team.add("stable", Version(1, 0, 0), {})
    team.add("stable", Version(2, 0, 0), {}, rollout=50)
    shown = routes(team.add("stable", Version(2, 2, 0), {}, rollout=rollout))
    assert expected in shown
    assert f"1.0.0 → 2.2.0, for {rollout or 50} %" in shown
    wider = team.ask(SetRollout("stable", Version(2, 2, 0), Policy(rollout=60)))
    assert "1.0.0 … 2.0.0 → 2.2.0, for 60 % (more on 2.0.0)" in routes(wider)


def test_a_second_alpha_of_one_day_is_no_hotfix():
    team, second = Team(), Version(1, 0, 1)
    for channel, source in (("alpha", ""), ("beta", "alpha")):
        team.add(channel, Version(1, 0, 0), {}, source=source, rollout=0)
        team.add(channel, second, {}, source=source)
        offer = team.state.channel(channel).require(second)
        assert (offer.rollout, offer.cohort) == (100, None)


def test_a_loss_that_is_waived_without_a_reason_is_published_as_such():
    state = Team().state
    loss = Loss(name="line:1", summary="leaves the line")
    channel, notes = with_losses_accepted(
        state, state.channel("stable"), Version(2, 0, 0), [loss], Waiver(("line:*",), ""), NOW
    )
    assert notes == ["warning: 2.0.0 takes away line:1 from stable: no reason was given"]
    assert [exemption.why for exemption in channel.exemptions] == ["no reason was given"]
