"""Random fleets that get good releases for weeks, without an operator, and what must happen.

The machines behave as Strake's agent does: they check, download, ask again, and reboot. They are
off at night or for the weekend, or wait for windows of their own.

`live_through` runs one fleet. It draws a plan, a *habit* that all machines share, and one *mishap*,
such as a full disk. It then checks the `RULES` day by day, until 2.0.0 has reached every machine
that is able to update. Time is simulated by `testkit.World`.
"""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any
from unittest import mock

from services.update_server.model import Event, EventKind, Plan, Ramp, SlotFile, Stage, TimeWindow
from services.update_server.policy import shares, widening
from services.update_server.policy.testkit import MONDAY_NOON, OLD, World

RULES = {
    "arrives": "every able machine gets a good release, or a newer one, in a bounded time",
    "no stop": "only evidence against a release halts it",
    "contained": "a release that kills its machines reaches only the first stage, and one more",
    "says so": "a rollout that has not moved for days is reported, and shows no estimate",
}
HOUR = 3600
DAY = 24 * HOUR
WEEK = 7 * DAY
SATURDAY_NIGHT = (TimeWindow("Sat 22:00", "2h"),)
_FILE = SlotFile("root", 1, "AAAA")
_Schedule = Callable[[float], bool]


def hour_of_week(now: float) -> float:
    """Return the hours since Monday 00:00."""
    return ((now - MONDAY_NOON) / HOUR + 12) % 168


def always(_now: float) -> bool:
    return True


def never(_now: float) -> bool:
    return False


def by_day(now: float) -> bool:
    return 8 <= hour_of_week(now) % 24 < 18


def on_workdays(now: float) -> bool:
    return by_day(now) and hour_of_week(now) < 5 * 24


def on_thursday_night(now: float) -> bool:
    return 3 * 24 + 22 <= hour_of_week(now) < 4 * 24


@dataclass
class Host:
    """A machine. It boots what it has staged whenever it is switched on."""

    id: str
    is_on: _Schedule = always
    may_reboot: _Schedule = always
    board: str = "x86_64-default"
    has_full_disk: bool = False
    version: str = OLD
    staged: str = ""
    was_off: bool = False
    is_dead: bool = False
    is_unlucky: bool = False
    """Whether a mishap has struck it, so that the rule "arrives" does not apply to it."""


class Fleet:
    """A group whose machines check once per `step`, which is in seconds.

    Attributes:
        deadly: the versions that kill a machine when it boots them.
        outage_until: the time before which every download fails.
        updated_at: when a machine last booted a new version and survived.
    """

    def __init__(self, hosts: list[Host], plan: Plan, step: int = HOUR, **policy: Any) -> None:
        self.hosts = hosts
        self.step = step
        self.world = World(plan, interval=step, silence_timeout=max(step, HOUR), **policy)
        self.published: dict[str, float] = {}
        self.deadly: set[str] = set()
        self.outage_until = 0.0
        self.updated_at = self.world.now
        self.world.sign("2.0.0", architectures={"arm64": _FILE}, flavors={"metal": _FILE})
        self.published["2.0.0"] = self.world.now
        for host in hosts:
            self.world.send(host.id, host.version, board=host.board)

    def publish(self) -> str:
        version = f"{len(self.published) + 2}.0.0"
        self.published[version] = self.world.now
        self.world.sign(version, architectures={"arm64": _FILE}, flavors={"metal": _FILE})
        self.world.follow()
        return version

    def run(self, seconds: float) -> None:
        world = self.world
        # The policy takes a gap of over `MAX_TICK` between ticks for an outage of the server.
        with mock.patch.object(widening, "MAX_TICK", self.step):
            for _ in range(int(seconds // self.step)):
                # As the server does, mark unseen machines as silent, and after a day as gone.
                world.age(gone=False)
                world.age(gone=True, after=DAY)
                world.wait(self.step, self.step)
                for host in self.hosts:
                    self._live(host)
                world.events.clear()

    def lacking(self, version: str) -> list[str]:
        """Return the machines that could have a version or a newer one, and do not."""
        able = (host for host in self.hosts if not host.is_unlucky)
        return [host.id for host in able if _number(host.version) < _number(version)]

    def _live(self, host: Host) -> None:
        """Let a machine do what it does in one step: be off, boot, or check."""
        now = self.world.now
        if host.is_dead or not host.is_on(now):
            host.was_off = True
            return
        if host.was_off and host.staged:
            self._boot(host)
        host.was_off = False
        if not host.is_dead:
            self._check(host)

    def _check(self, host: Host) -> None:
        """Send an update check, and act on the response as the agent would."""
        now = self.world.now
        own_wait = "its own window is closed" if host.staged and not host.may_reboot(now) else ""
        decision = self._send(host, check=True, wait_reason=own_wait)
        offered = decision.package.version if decision.package else ""
        if host.staged and offered != host.staged:
            cancelled, host.staged = host.staged, ""
            if not offered:
                self._send(host, Event(EventKind.DECLINED, target=cancelled))
        if offered and not host.staged:
            self._send(host, Event(EventKind.DOWNLOAD_STARTED))
            if host.has_full_disk or now < self.outage_until:
                self._send(host, Event(EventKind.FAILED, error_code=9))
                # The real server advances a rollout every second, and not once per step. Do so
                # now, so that the next machine can take this one's place in the stage.
                self.world.wait(1, step=1)
                return
            host.staged = offered
            self._send(host, Event(EventKind.INSTALLED))
        if host.staged and not decision.wait:
            if host.may_reboot(now):
                self._boot(host)
                return
            if not own_wait:
                self._send(host, Event(EventKind.DEFERRED))
            if self.world.state.group.policy.windows:
                # The group's window is open for only one step, so advance the rollout within it.
                self.world.wait(1, step=1)

    def _boot(self, host: Host) -> None:
        host.version, host.staged = host.staged, ""
        host.is_dead = host.version in self.deadly
        if not host.is_dead:
            self.updated_at = self.world.now
            self._send(host, Event(EventKind.REBOOTED))

    def _send(self, host: Host, *events: Event, **facts: Any) -> Any:
        facts |= {"board": host.board, "channel": "alpha", "staged": host.staged}
        return self.world.send(host.id, host.version, events=events, **facts).decision


def _number(version: str) -> int:
    return int(version.partition(".")[0])


_PLANS = (
    Plan(),
    Plan((Stage(1, soak=2 * HOUR), Stage(10, soak=2 * HOUR), Stage(100))),
    Plan((Stage(1, soak=4 * HOUR), Stage(10, soak=1800), Stage(100))),
    Plan((Stage(25), Stage(50), Stage(100))),
    Plan((Stage(0, soak=4 * HOUR), Stage(50, 100), Stage(100)), canaries=("m0",)),
    Plan(ramp=Ramp(4 * HOUR, HOUR)),
)
_HABITS: dict[str, tuple[dict[str, Any], dict[str, Any]]] = {
    "servers": ({}, {}),
    "group window": ({}, {"windows": SATURDAY_NIGHT}),
    "early download": ({}, {"windows": SATURDAY_NIGHT, "download_early": True}),
    "own window": ({"may_reboot": on_thursday_night}, {}),
    "one at a time": ({}, {"max_concurrent": 1}),
    "off at night": ({"is_on": by_day}, {}),
    "laptops": ({"is_on": on_workdays, "may_reboot": never}, {}),
}
"""What the machines of a fleet do, and their group's policy."""
_MISHAPS = ("full disk", "switched off", "never reboots", "lone arm64", "outage", "deadly release")
OPERATIONS = (*_HABITS, *_MISHAPS, "daily releases")


def _inject_mishap(fleet: Fleet, mishap: str, host: Host) -> None:
    if mishap == "outage":
        fleet.outage_until = fleet.world.now + 3 * HOUR
        return
    host.is_unlucky = True
    if mishap == "full disk":
        host.has_full_disk = True
    elif mishap == "switched off":
        host.is_on = never
    else:
        host.may_reboot = never
        if mishap == "lone arm64":
            host.board = "aarch64-metal"


def live_through(seed: int, counts: Counter[str]) -> None:
    """Run one seeded fleet. `counts` gains what happened, and the rules that were applied."""
    rng = random.Random(seed)
    habit = rng.choice(list(_HABITS))
    mishap = rng.choice(_MISHAPS)
    plan = rng.choice(_PLANS)
    behavior, policy = _HABITS[habit]
    hosts = [Host(f"m{number}", **behavior) for number in range(rng.choice((3, 6, 8)))]
    fleet = Fleet(hosts, plan, 2 * HOUR, **policy)

    def expect(rule: str, holds: object) -> None:
        counts[rule] += 1
        about = f"fleet {seed} ({habit}, {mishap}, {plan})"
        assert holds, f"{about}: {RULES[rule]}\n{hosts}\n{fleet.world.rollout}"

    counts[habit] += 1
    if mishap == "deadly release" and plan.stages:
        counts[mishap] += 1
        fleet.deadly.add("2.0.0")
        fleet.run(3 * WEEK)
        first = sum(shares.includes(plan.stages[0].percent, host.id, "2.0.0") for host in hosts)
        # The first stage updates at least one machine, even if its percentage covers none. When a
        # machine never comes back, the stage tries one more. In the plan with canaries, the first
        # stage is the one named machine, and no other is tried.
        most = 1 if plan.canaries else max(first, 1) + 1
        expect("contained", sum(host.is_dead for host in hosts) <= most)
        expect("says so", fleet.world.rollout.stalled_at)
        return
    release_interval = rng.choice((WEEK, WEEK, DAY))
    counts["daily releases"] += release_interval == DAY
    # Each stage may have to wait for a weekly window, and for a machine that never updates.
    is_weekly = bool(policy.get("windows")) or habit in ("own window", "laptops")
    stage_count = 4 if plan.ramp else len(plan.stages)
    time_limit = 2 * WEEK + (stage_count * WEEK if is_weekly else 0)
    mishap_day = rng.choice((0, 0, 1, 2))
    for day in range(time_limit // DAY):
        if day == mishap_day and mishap != "deadly release":
            counts[mishap] += 1
            _inject_mishap(fleet, mishap, rng.choice(hosts))
        if day and day * DAY % release_interval == 0:
            fleet.publish()
        fleet.run(DAY)
        world = fleet.world
        expect("no stop", world.rollout.state != "stopped" and not world.state.group.halts)
        if not fleet.lacking("2.0.0"):
            break
        quiet_for = world.now - max(fleet.updated_at, world.rollout.created_at)
        # A rollout can finish although one machine has failed. If that machine then downloads the
        # update and waits for its reboot, nothing has stalled, and only "arrives" applies.
        awaits_reboots = all(host.staged for host in hosts if host.id in fleet.lacking("2.0.0"))
        has_finished = world.rollout.state == "finished" and awaits_reboots
        if quiet_for >= 3 * DAY and not policy.get("windows") and not has_finished:
            shown = world.progress()
            # Machines that wait for their own weekly window get eight days before a stall.
            is_excused = quiet_for <= 8 * DAY + fleet.step and "put off by" in shown.status
            expect("says so", world.rollout.stalled_at or is_excused)
            expect("says so", shown.seconds_left is None)
    expect("arrives", not fleet.lacking("2.0.0"))
