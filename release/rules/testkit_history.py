"""Five years of a team's releases, as random requests to `decide`.

Two engineers and a CI job work in clones that diverge. The model keeps its own account of what was
asked for and of what machines can get, and checks the rules against that after every step.

Each key of `_WEIGHTS` is a method of `_Team`, with its relative frequency. `_RULES` names the
situations that a search counts, to show that it has reached each.

A machine's `place` is its position in every rollout, from 0 (first) to 1 (last).
"""

import datetime
import json
import random
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass, field, replace

from release.errors import ReleaseError
from release.manifest import Policy
from release.rules import requests
from release.rules.checks import Requirement, Waiver
from release.rules.decide import decide
from release.rules.fields import channel_fields, with_fields
from release.rules.gates import GateRules
from release.rules.model import ChannelState, PublishedState
from release.rules.requests import Loss, Proposal, ReleaseFacts
from release.rules.result import Outcome, Result
from release.rules.routes import update_routes
from release.rules.violations import find_violations
from services.lib.release.version import Version
from services.lib.trust.layout import Blob, Channel, Offer
from services.update.install.choice import ReleaseCriteria, choose, in_rollout

_START = datetime.datetime(2027, 1, 1, tzinfo=datetime.UTC)
_DAY = datetime.timedelta(days=1)
_PREVIOUS_CHANNEL = {"beta": "alpha", "stable": "beta", "lts": "stable"}
_CHANNELS = ("alpha", *_PREVIOUS_CHANNEL)
_CHECKS = (Requirement("boot"), Requirement("till"), Requirement("audit", max_age_days=2))
_WEIGHTS = {
    "cut": 6, "hotfix": 3, "qualify": 3, "promote": 10, "rollout": 6, "withdraw": 2, "prune": 1,
    "edit_rules": 2, "pull": 2, "publish_rules": 2, "remove_barrier": 1, "advise": 2,
    "revoke_key": 1, "back_up": 1, "restore": 1, "wait": 8, "widen": 3, "find_fault": 2,
}  # fmt: skip
_RULES = (
    "a stale clone obeys", "rules tighten", "rules loosen", "a barrier is carried", "days are met",
    "a hotfix inherits", "a failure blocks", "a pass expires", "a path is kept", "a pause spreads",
    "stranding is accepted", "a machine passes a barrier", "a decision stays retracted",
    "a fix is kept", "a line stays", "a withdrawal counts everywhere", "a fallback is paused",
    "a hotfix takes over", "a wider rollout is judged",
)  # fmt: skip
# Maps a part of a refusal's message to the situation in `_RULES` that the refusal shows.
_REFUSALS = {
    ": failed": "a failure blocks",
    "counts for": "a pass expires",
    "have no path": "a path is kept",
    "retracted": "a decision stays retracted",
    "would take away": "a fix is kept",
    "was withdrawn": "a withdrawal counts everywhere",
    "another line": "a line stays",
}


@dataclass(frozen=True)
class _Account:
    """The repository, and the model's own record of what was asked for. A backup has both.

    Attributes:
        barriers: each barrier that was asked for, as its channel, its version, and the first
            release that needs it.
        days: for how many days each channel has offered each version.
        damaged: the channels in which a withdrawal has stranded machines on purpose. Only these
            may have violations.
        decisions: the decisions about vulnerabilities that are in force.
        retracted: the decisions that were in force once, and must not come back.
    """

    state: PublishedState
    barriers: frozenset[tuple[str, Version, Version]] = frozenset()
    days: Counter[tuple[str, Version]] = field(default_factory=Counter)
    damaged: frozenset[str] = frozenset()
    decisions: frozenset[str] = frozenset()
    retracted: frozenset[str] = frozenset()


def search(seed: int, histories: int, steps: int = 50) -> Counter[str]:
    """Run histories, and count each operation that took effect and each rule that applied."""
    counts = Counter(dict.fromkeys((*_WEIGHTS, *_RULES), 0))
    for number in range(histories):
        team = _Team(random.Random(f"{seed} {number}"), counts)
        for name in team.dice.choices(list(_WEIGHTS), list(_WEIGHTS.values()), k=steps):
            try:
                with suppress(_NoEffect):
                    getattr(team, name)()
                    counts[name] += 1
            except AssertionError as error:
                error.add_note(f"seed {seed}, history {number}, during {name}")
                raise
    return counts


class _NoEffect(Exception):
    """The request was refused, or there was nothing to ask for."""


class _Team:
    """The repository, the clones with their gates, the test results and some machines.

    Attributes:
        origin: the gate that is committed on the main branch. `clones` has each engineer's own.
        results: each release's test results, by a random string that stands for their digest.
        waived: the channel and the digest of each result that a waiver has covered.
        machines: the version that a machine runs, by its channel and its place.
    """

    def __init__(self, dice: random.Random, counts: Counter[str]) -> None:
        self.dice = dice
        self.counts = counts
        self.now = self.backed_up = _START
        never = _START + 36500 * _DAY
        channels = {name: ChannelState(Channel(name, never)) for name in _CHANNELS}
        self.account = self.backup = _Account(PublishedState(channels))
        self.origin = GateRules("short", _CHECKS[::2])  # boot and audit
        self.clones = {"first": self.origin, "second": self.origin}
        self.results: dict[Version, dict[str, Result]] = {}
        self.waived: set[tuple[str, str]] = set()
        self.machines: dict[tuple[str, float], Version] = {}

    def cut(self) -> None:
        self.now += _DAY
        self._count_days(1)
        self._add("alpha", Version((self.now - _START).days, 0, 0))

    def hotfix(self) -> None:
        name = self.dice.choice(("stable", "lts"))
        base = self._pick(self.dice.choice((name, "stable")))
        self._add(name, Version(base.build, 2, len(self.results)))

    def promote(self) -> None:
        name = self.dice.choice(("beta", "beta", "stable", "stable", "lts"))
        source = self.dice.choice((_PREVIOUS_CHANNEL[name], "alpha"))
        self._add(name, self._pick(source), source)

    def qualify(self, version: Version | None = None) -> None:
        """Run every check. A run may fail, and may be a retry of the check's earlier failures."""
        results = self.results.setdefault(version or self._pick("alpha"), {})
        for check in _CHECKS:
            outcome = Outcome.FAILED if self._chance(0.05) else Outcome.PASSED
            failed = (
                digest
                for digest, run in results.items()
                if (run.check, run.outcome) == (check.name, "failed")
            )
            retries = tuple(failed) if self._chance(0.5) else ()
            results[str(self.dice.random())] = Result(
                check.name, outcome, "", self.now, retries=retries
            )

    def rollout(self) -> None:
        name, version = self._pick_any()
        self._roll_out(name, version, self.dice.choice((0, 0, 10, 100, 100)))

    def widen(self) -> None:
        """Take a release that is below 100 % to all machines, perhaps after new test runs."""
        limited = [
            (channel_name, offer.version)
            for channel_name in _PREVIOUS_CHANNEL
            for offer in self._channel(channel_name).offers
            if offer.rollout < 100
        ]
        if not limited:
            raise _NoEffect
        name, version = self.dice.choice(limited)
        if self._chance(0.5):
            self.qualify(version)
        self._roll_out(name, version, 100)

    def find_fault(self) -> None:
        """Let a check of some published release fail, and pause the channel's newest release."""
        name = self.dice.choice(("beta", "stable"))
        failure = Result("boot", Outcome.FAILED, "", self.now)
        self.results[self._pick(name)][str(self.dice.random())] = failure
        self._roll_out(name, self._channel(name).offers[0].version, 0)

    def _roll_out(self, name: str, version: Version, percent: int) -> None:
        barrier = self._pick(name) if percent and self._chance(0.2) else None
        before = self._channel(name)
        facts = ReleaseFacts(self.results[version])
        try:
            self._ask(requests.SetRollout(name, version, Policy(barrier, percent), facts), version)
        except _NoEffect:
            assert percent, "pausing always works"
            raise
        self._note_barrier(name, barrier, version)
        if percent > before.require(version).rollout:
            self._check_wider(before, version)
        if not percent:
            assert not _reach(self._channel(name))[version], "nobody gets a paused release"
            # More than one changed offer means that the pause has also paused another release.
            self.counts["a pause spreads"] += (
                len({*before.offers} - {*self._channel(name).offers}) > 1
            )

    def withdraw(self) -> None:
        name, version = self._pick_any()
        allow = self._chance(0.4)
        request = requests.WithdrawRelease(version, "broken", (name,), allow)
        try:
            self._ask(request)
        except _NoEffect:
            assert not allow, "the override always works"
            raise

    def prune(self) -> None:
        before = self.account.state
        self._ask(requests.PruneReleases(self.dice.randint(1, 2), _CHANNELS))
        assert not self._channel("lts").pruned, "a supported line stays whole"
        for name, channel in before.channels.items():
            assert _reach(channel) == _reach(self._channel(name)), "machines notice no pruning"
        if all(old.pruned == self._channel(name).pruned for name, old in before.channels.items()):
            raise _NoEffect

    def edit_rules(self) -> None:
        checks = tuple(check for check in _CHECKS if self._chance(0.7))
        rules = GateRules("short", checks, self.dice.choice((0, 0, 3)), self.dice.choice((0, 0, 1)))
        self.clones[self.dice.choice(list(self.clones))] = rules
        if self._chance(0.7):
            self.origin = rules

    def pull(self) -> None:
        self.clones[self.dice.choice(list(self.clones))] = self.origin

    def publish_rules(self) -> None:
        self._ask(
            requests.ChangeRules(
                tuple(_PREVIOUS_CHANNEL),
                loosen=self._chance(0.5),
                why=self.dice.choice(("", "why")),
            )
        )

    def remove_barrier(self) -> None:
        if not self.account.barriers:
            raise _NoEffect
        name, barrier, _ = self.dice.choice(sorted(self.account.barriers))
        before = self.account
        left = frozenset(entry for entry in before.barriers if entry[:2] != (name, barrier))
        self.account = replace(before, barriers=left)
        try:
            self._ask(requests.ChangeRules((name,), remove_barriers=(barrier,), why="why"))
        except _NoEffect:
            self.account = before
            raise

    def advise(self) -> None:
        """Publish a clone's decisions about vulnerabilities, which are some of "a" and "b".

        `seen` are the decisions in that clone's git history: both or neither. A clone may retract a
        published decision only if it has seen it. A retracted decision must never come back.
        """
        own = frozenset(name for name in "ab" if self._chance(0.5))
        seen = frozenset(self.dice.choice(("", "ab", "ab")))
        channels = (self.dice.choice(_CHANNELS),)
        self._ask(requests.RecordDecisions(channels, {name: name for name in own}, seen))
        dropped = self.account.decisions - own
        assert dropped <= seen and not own & self.account.retracted, "no decision is undone"
        self.account = replace(
            self.account, decisions=own, retracted=self.account.retracted | dropped
        )

    def revoke_key(self) -> None:
        """Every channel is signed again, and the old qualifier's results no longer count."""
        self.results = {version: {} for version in self.results}
        self._ask(requests.RenewChannels(_CHANNELS))

    def back_up(self) -> None:
        self.backup = self.account
        self.backed_up = self.now

    def restore(self) -> None:
        """Go back to the backup. The time since then is an outage, and every release is paused."""
        lost = int(self.backed_up.timestamp()), int(self.now.timestamp())
        state = replace(self.backup.state, outages=(*self.backup.state.outages, lost))
        self.account = replace(self.backup, state=state)
        self._ask(requests.PauseChannels(_CHANNELS))
        assert not any(map(_reach, self.account.state.channels.values())), "nothing comes back"

    def wait(self) -> None:
        """Time passes, and some machines, which may have been off for months, update."""
        days = self.dice.choice((1, 2, 4, 180, 1000))
        self.now += days * _DAY
        self._count_days(days)
        for name, channel in self.account.state.channels.items():
            place = self.dice.choice((0.05, 1.0))
            if channel.offers:
                running = self.machines.setdefault((name, place), channel.offers[0].version)
                steps = _walk(channel, running, place)
                self._check_steps(channel, running, steps)
                self.machines[name, place] = max((running, *steps))
                if running in channel.versions and place == 1 and _reach(channel):
                    # The routes that the commands show must include what this machine has done.
                    routes = update_routes(channel)
                    assert any(running in r.starts and r.steps == steps for r in routes), (
                        "the effect"
                    )

    def _count_days(self, days: int) -> None:
        """Add `days` to the time for which each release has been offered to machines.

        A paused release gains no days. Nor does 400.0.0 once 401.0.0 is at 100 %, because machines
        then take 401.0.0.
        """
        offered: Counter[tuple[str, Version]] = Counter()
        for name, channel in self.account.state.channels.items():
            newest_for_all = next((o.version for o in channel.offers if o.rollout == 100), None)
            for offer in channel.offers:
                if offer.rollout and offer.version >= (newest_for_all or offer.version):
                    offered[name, offer.version] = days
        self.account = replace(self.account, days=self.account.days + offered)

    def _add(self, name: str, version: Version, source: str = "") -> None:
        """Add a release to the channel `name` with random options, and check the outcome.

        `source` is the channel from which the release is promoted, or "" if it is newly cut.
        """
        if not source or self._chance(0.6):
            self.qualify(version)
        before = self._channel(name)
        blob = Blob("file", str(version), 1)
        barrier = self._pick(name) if before.offers and self._chance(0.35) else None
        policy = Policy(barrier, self.dice.choice((None, None, None, 100, 10, 0)))
        losses = (
            (Loss(name="commit:0", summary="would take away a fix"),) if self._chance(0.05) else ()
        )
        facts = ReleaseFacts(
            self.results[version], rebuilders=self.dice.randint(0, 3), losses=losses
        )
        waiver = Waiver(("all",), "urgent") if name != "alpha" and self._chance(0.3) else Waiver()
        offer = Offer(version, blob, blob, blob, self.now)
        request = requests.AddRelease(name, offer, policy, source, facts, waiver)
        own = self._ask(request, version, on_hotfix_branch=version.branch > 0 and not source)
        self._note_barrier(name, barrier, version)
        added = self._channel(name).require(version)
        if waiver.names:
            self.waived.update((name, digest) for digest in self.results[version])
        assert not losses, "no fix is taken away"
        self.counts["a barrier is carried"] += bool(added.barrier and not barrier)
        # If the previous release has the same first number, the new one is a hotfix of it. Unless
        # the request has set a percentage, a hotfix goes only to the fixed release's machines.
        base = max((other for other in before.versions if other < version), default=version)
        fixed = before.listing.offer(base) if base not in before.pruned else None
        if fixed and base.build == version.build and policy.rollout is None:
            assert added.rollout <= fixed.rollout, "a hotfix reaches no more machines"
            self.counts["a hotfix inherits"] += fixed.rollout < 100
            if 0 < added.rollout <= fixed.rollout < 100:
                machines = [m for m in map(str, range(40)) if in_rollout(m, added)]
                assert all(in_rollout(m, fixed) for m in machines), "a hotfix has the same machines"
                self.counts["a hotfix takes over"] += 1
        if name == "lts":
            assert all(other.build == version.build for other in before.versions), "a line stays"
        if name != "alpha" and not waiver.names:
            self.counts["a stale clone obeys"] += _asks_more(before.gate, own)
            for gate in filter(None, (before.gate, own)):
                self._check_gate(gate, request)

    def _check_wider(self, channel: ChannelState, version: Version) -> None:
        """Check that a release was fit to go to more machines. `channel` is from before that.

        If the release entered with an audit that was not waived, and the gate still requires one,
        an audit must have run in the last two days.
        """
        assert not self._is_suspect(channel.name, version), "a suspect release goes no further"
        record = channel.records.get(version)
        needs_audit = channel.gate and channel.gate.check("audit")
        if (
            needs_audit
            and record
            and any(f.name == "audit" and not f.waiver for f in record.findings)
        ):
            runs = [run for run in self.results[version].values() if run.check == "audit"]
            assert any((self.now - run.finished).days <= 2 for run in runs), "a pass has expired"
            self.counts["a wider rollout is judged"] += 1

    def _is_suspect(self, name: str, version: Version) -> bool:
        """Return whether a release should reach no further machines of the channel `name`.

        That is so if any channel has withdrawn the release. Outside alpha, it is also so if a run
        of a check has failed, no retry of that run has passed, and no waiver of this channel covers
        the failure.
        """
        for channel in self.account.state.channels.values():
            if version in channel.versions and not channel.listing.offer(version):
                return True
        results = self.results[version]
        passes = [run for run in results.values() if run.outcome is Outcome.PASSED]
        settled = {digest for run in passes for digest in run.retries}
        settled.update(digest for channel, digest in self.waived if channel == name)
        failures = {digest for digest, run in results.items() if run not in passes}
        return name != "alpha" and not failures <= settled

    def _check_gate(self, gate: GateRules, request: requests.AddRelease) -> None:
        """Check, by the model's own record, that a release which was admitted has met a gate."""
        results = self.results[request.offer.version]
        passes = [result for result in results.values() if result.outcome is Outcome.PASSED]
        for digest, result in results.items():
            assert result in passes or any(digest in p.retries for p in passes), "a failure blocks"
        for check in gate.checks:
            ages = [(self.now - p.finished).days for p in passes if p.check == check.name]
            assert ages and (check.name != "audit" or min(ages) <= 2), "each check has passed"
        assert request.facts.rebuilders >= gate.rebuilders, "it was rebuilt"
        days = self.account.days[_PREVIOUS_CHANNEL[request.channel], request.offer.version]
        assert days >= gate.days, "time counts only while machines were offered it"
        self.counts["days are met"] += bool(gate.days)

    def _ask(
        self,
        request: requests.ChangeRequest,
        subject: Version | None = None,
        on_hotfix_branch: bool = False,
    ) -> GateRules:
        """Send a request from some clone, check what always holds, and return the clone's rules.

        The clone may be unable to publish its rules: it may be behind or on a hotfix branch, or
        lack a channel's keys. `subject` is the release whose percentage the request sets. A refusal
        raises `_NoEffect`.
        """
        own = self.dice.choice([*self.clones.values(), self.origin])
        obstacle = (
            "is behind" if on_hotfix_branch or (own != self.origin and self._chance(0.7)) else ""
        )
        absent_keys = frozenset(name for name in _PREVIOUS_CHANNEL if self._chance(0.2))
        before = self.account.state
        try:
            change = decide(
                before,
                Proposal(dict.fromkeys(_PREVIOUS_CHANNEL, own), obstacle, absent_keys),
                request,
                self.now,
                lambda _, offer: ReleaseFacts(self.results[offer.version]),
            )
        except ReleaseError as error:
            self.counts.update(rule for text, rule in _REFUSALS.items() if text in error.message)
            raise _NoEffect from error
        signed = {name: _stored(change.state.channels[name]) for name in change.changed}
        self.account = replace(
            self.account, state=replace(before, channels={**before.channels, **signed})
        )
        for name, new in signed.items():
            old = before.channels[name]
            assert not obstacle or old.gate == new.gate, "a stale clone publishes no rules"
            self.counts["rules tighten"] += _asks_more(new.gate, old.gate)
            if _asks_more(old.gate, new.gate):
                assert isinstance(request, requests.ChangeRules) and request.loosen, "no loosening"
                assert new.exemptions[-1].why == request.why != "", "the reason is published"
                self.counts["rules loosen"] += 1
            if old.listing != new.listing:
                self._check_machines(old, new, request, subject)
        for violation in find_violations(self.account.state, {}):
            assert violation.channel in self.account.damaged, violation
        return own

    def _check_machines(
        self,
        old: ChannelState,
        new: ChannelState,
        request: requests.ChangeRequest,
        subject: Version | None,
    ) -> None:
        """Check that a change gives machines nothing that was not asked for, and strands none.

        When 402.0.0 is paused or withdrawn, machines may update to 401.0.0 instead. That *fallback*
        must not be a suspect release, so the rules have to pause a suspect one too.
        """
        for version, percent in _reach(new).items():
            allowed = (new if version == subject else old).require(version).rollout
            assert percent <= allowed, "no release reaches more machines as a side effect"
        if isinstance(request, requests.SetRollout | requests.WithdrawRelease):
            for version in _goals(new) - _goals(old) - {subject}:
                assert not self._is_suspect(new.name, version), "a suspect release is no fallback"
            self.counts["a fallback is paused"] += any(
                offer.version < request.version and self._is_suspect(new.name, offer.version)
                for offer in {*new.offers} - {*old.offers}
            )
        if _stuck(new) - _stuck(old):
            assert isinstance(request, requests.WithdrawRelease) and request.allow_stranding, (
                "a path"
            )
        if isinstance(request, requests.WithdrawRelease) and new.exemptions != old.exemptions:
            self.counts["stranding is accepted"] += 1
            self.account = replace(self.account, damaged=self.account.damaged | {new.name})
        for running in new.versions:
            self._check_steps(new, running, _walk(new, running, 0.05))

    def _check_steps(
        self, channel: ChannelState, running: Version, steps: tuple[Version, ...]
    ) -> None:
        """Check that a machine on `running` skips no barrier when it installs `steps`."""
        for step in steps:
            for name, barrier, needed_from in self.account.barriers:
                if name == channel.name and step >= needed_from:
                    assert running >= barrier, "no machine skips a barrier"
            running = step
        self.counts["a machine passes a barrier"] += len(steps) > 1

    def _note_barrier(self, name: str, barrier: Version | None, version: Version) -> None:
        if barrier:
            self.account = replace(
                self.account, barriers=self.account.barriers | {(name, barrier, version)}
            )

    def _channel(self, name: str) -> ChannelState:
        return self.account.state.channels[name]

    def _pick(self, name: str) -> Version:
        """Return one of a channel's releases, which is the newest at least half of the time."""
        if not (offers := self._channel(name).offers):
            raise _NoEffect
        return self.dice.choice(offers[:1] if self._chance(0.5) else offers).version

    def _pick_any(self) -> tuple[str, Version]:
        """Return a channel and one of its releases, which is often a barrier."""
        barriers = [entry[:2] for entry in sorted(self.account.barriers)]
        offered = [(name, v) for name, v in barriers if self._channel(name).listing.offer(v)]
        if offered and self._chance(0.4):
            return self.dice.choice(offered)
        name = self.dice.choice(_CHANNELS)
        return name, self._pick(name)

    def _chance(self, probability: float) -> bool:
        return self.dice.random() < probability


def _stored(channel: ChannelState) -> ChannelState:
    """Return a channel after a round trip through its published encoding."""
    bare = ChannelState(channel.listing, pruned=channel.pruned, records=channel.records)
    return with_fields(bare, json.loads(json.dumps(channel_fields(channel))))


def _asks_more(one: GateRules | None, other: GateRules | None) -> bool:
    """Return whether `one` requires anything that `other` does not. Each may ask more."""
    one = one or GateRules()
    other = other or GateRules()
    return (
        bool({*one.checks} - {*other.checks})
        or one.days > other.days
        or one.rebuilders > other.rebuilders
    )


def _walk(channel: ChannelState, running: Version, place: float) -> tuple[Version, ...]:
    """Return the releases that a machine installs, one after the other."""
    offer = choose(channel.listing, ReleaseCriteria(running, wariness=place)).offer
    if offer is None or offer.version in channel.pruned:
        return ()
    return (offer.version, *_walk(channel, offer.version, place))


def _reach(channel: ChannelState) -> Counter[Version]:
    """Return the percentage of machines that install each release: 100, 10, or 0 if none do.

    These are the only percentages that the histories use, so machines at two places are enough.
    """
    found: Counter[Version] = Counter()
    for percent in (10, 100):
        for running in channel.versions:
            for version in _walk(channel, running, percent / 100):
                found[version] = percent
    return found


def _goals(channel: ChannelState) -> set[Version]:
    """Return the releases at which the updates of some machines end."""
    walks = (_walk(channel, start, place) for start in channel.versions for place in (0.1, 1))
    return {steps[-1] for steps in walks if steps}


def _stuck(channel: ChannelState) -> set[Version]:
    """Return the versions that do not get to the newest release once it goes to all machines."""
    if not channel.offers:
        return set()
    newest = channel.offers[0].version
    complete = channel.with_offers([replace(channel.offers[0], rollout=100)])
    return {v for v in channel.versions if v < newest and newest not in _walk(complete, v, 1)}
