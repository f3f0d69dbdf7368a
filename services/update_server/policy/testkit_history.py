"""Random histories of one group, and the rules that hold after each of their steps.

A history keeps its own record of what machines and operators did, and judges the policy by that.
`search` also runs the fleets of `testkit_fleet`, whose rules say what has to happen in the end.

Each update has a random *fate*, such as an error or a rollback. The `_judge_*` methods compare what
the server has offered with the history's own record.
"""

from __future__ import annotations

import contextlib
import copy
import random
from collections import Counter, defaultdict
from dataclasses import dataclass, field, replace

from services.update_server.errors import ConflictError, InvalidError
from services.update_server.model import (
    Event,
    EventKind,
    Plan,
    Ramp,
    Rollout,
    SlotFile,
    Stage,
    TimeWindow,
)
from services.update_server.policy import shares, testkit_fleet
from services.update_server.policy.testkit import NEW, OLD, World

RULES = {
    "evidence": "a rollout widens only on a machine that updated, and was heard after the soak",
    "variant": "until then, a variant has only the substitutes of its first stage, and one more",
    "silence": "errors and silence stop no rollout",
    "canaries": "the canaries' stage passes only if each entry matches a machine",
    "idle time": "a ramp stands still while no machine can update",
    "plan": "a rollout without a plan of its own has its version's, or the last forward one",
    "pause": "a paused version reaches no machine, until an operator allows it",
    "halt": "a stopped or cancelled version reaches no machine, also after a restore",
    "way back": "a version that the group went back from reaches no machine",
    "rollback": "a rollback stops the rollout",
    "usable": "what is offered is not withdrawn, and has its files in the current repository",
    "downgrade": "no machine is downgraded unless an operator meant that",
    "proven": "a machine gets at least the newest proven release that fits it",
    "held": "a version that was replaced while paused, or taken back, is no fallback",
    "once": "each machine counts once",
    "hint": "a rollout that time will not move on says how to go on",
    "progress": "a stage of healthy machines passes, or says how to go on",
    **testkit_fleet.RULES,
}
OPERATIONS = {
    "update": 8,
    "all_update": 8,
    "time_passes": 8,
    "calm": 2,
    "long_silence": 2,
    "join": 3,
    "die": 2,
    "revive": 1,
    "leave": 1,
    "reinstall": 1,
    "delete": 1,
    "order": 1,
    "publish": 3,
    "withdraw": 1,
    "lose_files": 1,
    "move_repository": 1,
    "close": 2,
    "open": 5,
    "start": 3,
    "go_back": 1,
    "steer": 4,
    "back_up": 1,
    "restore": 1,
    "finish": 2,
    "take_back": 1,
}
"""The methods of `History` with their weights. Each returns whether it took effect."""

_SOAK = 40
_TICK = 20
_BOARDS = {
    "x86_64-default": "default",
    "": "default",
    "x86_64-metal": "metal",
    "aarch64-metal": "arm64",
    "arm64-usr": "arm64",
}
_PLANS = (
    Plan(),
    Plan((Stage(50, 100, _SOAK), Stage(100))),
    Plan((Stage(1, 50, _SOAK), Stage(40, 50, _SOAK), Stage(100, 50))),
    Plan((Stage(20, 90, _SOAK, confirm=True), Stage(100))),
    Plan((Stage(0, 50, _SOAK), Stage(100)), canaries=("m0", "m1", "m2")),
    Plan((Stage(0, 90, _SOAK), Stage(100)), canaries=("m0", "m9")),
    Plan(ramp=Ramp(4 * _SOAK, _SOAK)),
)
_FATES = ("works",) * 8 + ("error", "rollback", "never boots", "dies later", "dies later")
_CLOSURES = ({"windows": (TimeWindow("Sat 03:00", "1h"),)}, {"hold_reboots": True}, {"percent": 0})
"""Settings that keep all machines from rebooting. A group that has one of them is *closed*."""
_FILE = SlotFile("root", 1, "AAAA")


@dataclass
class _Host:
    id: str
    board: str
    version: str
    dead: bool = False
    troubled: bool = False
    """Whether it has had a failure, a wait or a restore, so that it may be offered less."""
    updated_at: float | None = None

    @property
    def variant(self) -> str:
        return _BOARDS[self.board]


@dataclass
class _Memory:
    """The part of the history's own record that matches the database, and so is restored too."""

    plan: Plan = Plan()
    paused: set[str] = field(default_factory=set)
    forced: set[str] = field(default_factory=set)
    """The versions whose rollout an operator has advanced."""
    unfinished: dict[str, tuple[Plan, float] | None] = field(default_factory=dict)
    """Each replaced version, with its plan and percentage, or None if it has no stages left."""
    finished: set[str] = field(default_factory=set)
    held: set[str] = field(default_factory=set)
    """The versions that must not serve as a fallback."""
    opened_later: set[str] = field(default_factory=set)
    """The versions whose rollout went on after the backup that was restored."""
    exposed: set[tuple[str, str]] = field(default_factory=set)
    """Pairs of a version and a machine outside the first stage that has installed it.

    A reset, a new rollout of the version, or the machine's deletion removes a pair.
    """
    soaked: set[tuple[str, str]] = field(default_factory=set)
    """Pairs of a version and a variant on which a machine has run it for the soak time."""


class History:
    """One seeded history. `counts` gains the operations that took effect and the rules applied."""

    def __init__(self, seed: int, counts: Counter[str]) -> None:
        self.seed = seed
        self.random = random.Random(seed)
        self.counts = counts
        self.trace: list[str] = []
        self.memory = _Memory(self.random.choice(_PLANS))
        self.world = World(self.memory.plan, silence_timeout=200, retry_after=0, interval=60)
        self.hosts: list[_Host] = []
        self.builds: dict[str, set[str]] = {}
        self.floors: dict[str, str | None] = {}
        self.withdrawn: set[str] = set()
        self.missing: set[tuple[str, str]] = set()
        """Pairs of a version and a variant whose files the repository has lost."""
        self.halted: set[str] = set()
        self.left_behind: set[str] = set()
        """The versions from which an operator has started a downgrade."""
        self.ways_back: set[str] = set()
        """The versions to which an operator has started a downgrade."""
        self.doubtful: set[str] = set()
        """The versions that the server need not offer, after a failure, a halt or a downgrade."""
        self.witnessed: defaultdict[str, set[str]] = defaultdict(set)
        """For each version, the variants that were heard from after the soak time."""
        self.rolled_back: set[str] = set()
        self.closed = self.moved = False
        self.backup: tuple[World, _Memory] | None = None
        for version in (OLD, NEW):
            self._sign(version, arm64=True, floor=None)
        for _ in range(self.random.choice((0, 3, 6, 8))):
            self.join()

    def run(self, steps: int) -> None:
        for name in self.random.choices(list(OPERATIONS), list(OPERATIONS.values()), k=steps):
            self.trace.append(name)
            self.world.now += 0.01
            with contextlib.suppress(ConflictError, InvalidError):
                if getattr(self, name)():
                    self.counts[name] += 1
            self._observe()

    def expect(self, rule: str, holds: object) -> None:
        self.counts[rule] += 1
        assert holds, f"history {self.seed}: {RULES[rule]}\n{self.trace}\n{self.world.rollout}"

    # Machines

    def join(self) -> bool:
        version = self.random.choice((OLD, OLD, OLD, self.world.rollout.version))
        host = _Host(f"m{len(self.hosts)}", self.random.choice(list(_BOARDS)), version)
        self.hosts.append(host)
        self._send(host)
        return True

    def update(self) -> bool:
        host = self._living_host()
        return host is not None and self._update(host, self.random.choice(_FATES))

    def all_update(self) -> bool:
        """Let all machines check. The release may be bad for one variant, or for all."""
        fate = self.random.choice(_FATES)
        struck = self.random.choice((None, "arm64", "metal"))
        updated = [
            self._update(host, fate if struck in (None, host.variant) else "works")
            for host in self._living()
        ]
        return any(updated)

    def die(self) -> bool:
        if host := self._living_host():
            host.dead = True
        return host is not None

    def revive(self) -> bool:
        dead = [host for host in self.hosts if host.dead]
        for host in dead:
            host.dead = False
            self._send(host)
        return bool(dead)

    def leave(self) -> bool:
        """Let a machine vanish from the group for good, without an operator's deleting it."""
        if host := self._living_host():
            host.dead = True
            self.world.machines.pop(host.id, None)
            self._forget_exposure(host.id)
        return host is not None

    def reinstall(self) -> bool:
        """Bring a machine to the rollout's version by hand, without a grant."""
        host = self._living_host()
        version = self.world.rollout.version
        if host is None or host.version >= version or host.troubled:
            return False
        host.version = version
        host.updated_at = self.world.now
        self._send(host)
        return True

    # Time

    def time_passes(self) -> bool:
        for _ in range(self.random.choice((1, 4))):
            self._tick()
        return True

    def long_silence(self) -> bool:
        self.world.now += 300
        for host in self._living():
            self._send(host)
        self.world.age(gone=self.random.random() < 0.5)
        self._tick()
        return True

    def calm(self) -> bool:
        """Let everything work for longer than a stage needs.

        The rollout must then have widened, or else show no estimate of the time left. `_observe`
        checks that a rollout without an estimate has a hint.
        """
        self.open()
        self.revive()
        before = self.world.rollout
        if before.state != "running" or before.percent >= 100:
            return False
        for _ in range(14):
            for host in self.hosts:
                self._update(host, "works")
            self._tick()
            if self.world.rollout.percent > before.percent:
                break
        widened = self.world.rollout.percent > before.percent
        self.expect("progress", widened or self.world.progress().seconds_left is None)
        return True

    def finish(self) -> bool:
        """Let the rollout finish. Then a new release appears, and a machine joins late."""
        for _ in range(3):
            self.calm()
        for _ in range(3):
            for host in self.hosts:
                self._update(host, "works")
            self._tick()
        return self.world.rollout.state == "finished" and self.publish() and self.join()

    # The repository

    def publish(self) -> bool:
        if len(self.builds) == 9:  # Versions are compared as text.
            return False
        floor = max(self.builds) if self.random.random() < 0.15 else None
        self._sign(f"{len(self.builds) + 1}.0.0", arm64=self.random.random() < 0.8, floor=floor)
        return True

    def withdraw(self) -> bool:
        version = max(self.builds.keys() - self.withdrawn)
        if version == OLD:
            return False
        self.withdrawn.add(version)
        self.world.sign(version, percent=0, withdrawn="bad")
        self._follow()
        return True

    def lose_files(self) -> bool:
        lost = self.random.choice((["metal"], ["arm64"], ["default", "metal", "arm64"]))
        self.missing |= {(self.world.rollout.version, variant) for variant in lost}
        self._serve()
        return True

    def move_repository(self) -> bool:
        self.moved = True
        self._serve()
        return True

    # Operators

    def close(self) -> bool:
        """Keep all machines from rebooting: by a window, a hold or a limit of 0 %."""
        if self.world.rollout.plan.ramp:
            # A ramp without an updated machine stands still anyway, and would not test "idle time".
            self.calm()
        self.closed = True
        self.world.set(**self.random.choice(_CLOSURES))
        return True

    def open(self) -> bool:
        """Undo `close`, and repair the repository."""
        was_closed = self.closed or self.moved or bool(self.missing)
        self.closed = self.moved = False
        self.missing.clear()
        self.world.set(windows=(), hold_reboots=False, percent=100)
        self._serve()
        return was_closed

    def start(self) -> bool:
        plan = self.random.choice((None, None, *_PLANS))
        self._start(max(self.builds.keys() - self.withdrawn), plan)
        self.memory.plan = plan or self.memory.plan
        self.expect("plan", self.world.rollout.plan == self.memory.plan)
        return True

    def go_back(self) -> bool:
        """Start a downgrade to one of the two versions before the rollout's."""
        bad = self.world.rollout.version
        older = sorted(version for version in self.builds.keys() - self.withdrawn if version < bad)
        if not older:
            return False
        version = self.random.choice(older[-2:])
        plan = self.random.choice((Plan(), self.memory.plan))
        self._start(version, replace(plan, downgrade=True))
        self.left_behind.add(bad)
        self.ways_back.add(version)
        self.doubtful.update(newer for newer in self.builds if newer > version)
        return True

    def take_back(self) -> bool:
        """Return to an older version, and leave the machines that have updated as they are."""
        older = [v for v in self.builds.keys() - self.withdrawn if v < self.world.rollout.version]
        if older:
            self._start(max(older), None)
        return bool(older)

    def steer(self) -> bool:
        action = self.random.choice(("pause", "resume", "resume", "cancel", "reset", "advance"))
        before = self.world.rollout
        self.world.steer(action)
        self.trace.append(action)
        if action == "advance":
            self.memory.forced.add(before.version)
        elif self.world.rollout.state == "paused":
            self.memory.paused.add(before.version)
        else:
            self.memory.paused.discard(before.version)
        if action == "reset":
            self._allow(before.version)
            self._forget_exposure(before.version)
        return True

    def order(self) -> bool:
        host = self._living_host()
        version = self.world.rollout.version
        if host is None or host.version >= version or self.floors[version]:
            return False
        self._send(host)
        self.world.order(host.id, version)
        updated = self._update(host, "works", ordered=True)
        self.world.order(host.id, None)
        return updated

    def delete(self) -> bool:
        dead = [host for host in self.hosts if host.dead and host.id in self.world.machines]
        for host in dead:
            self.world.delete(host.id)
            self._forget_exposure(host.id)
        return bool(dead)

    def back_up(self) -> bool:
        self.backup = self.world.backup(), copy.deepcopy(self.memory)
        return True

    def restore(self) -> bool:
        if self.backup is None:
            return False
        later = self.memory
        backup, self.memory = self.backup
        # The backup may have 2.0.0 as held, although its rollout was allowed to go on later. The
        # restore learns that from the database that it overwrites, so 2.0.0 may be a fallback.
        self.memory.opened_later = (later.unfinished.keys() - later.held) | later.opened_later
        self.backup = None
        self.memory.held -= self.memory.opened_later
        self.memory.paused &= later.paused
        self.memory.finished.clear()
        self.world.restore(backup)
        self.open()
        self._follow()
        for host in self.hosts:
            host.troubled = True
            # The backup may have another version for the machine than it now runs. These machines
            # do not list their rollbacks, so the server may take that difference for one.
            if (known := self.world.machines.get(host.id)) and known.version != host.version:
                self.rolled_back.add(known.version)
        self.memory.exposed.clear()
        return True

    # The steps that operations share, with the rules

    def _living(self) -> list[_Host]:
        return [host for host in self.hosts if not host.dead]

    def _living_host(self) -> _Host | None:
        living = self._living()
        return self.random.choice(living) if living else None

    def _sign(self, version: str, *, arm64: bool, floor: str | None) -> None:
        others = {"arm64": _FILE} if arm64 else {}
        self.builds[version] = {"default", "metal", *others}
        self.floors[version] = floor
        self.world.sign(version, floor=floor, architectures=others, flavors={"metal": _FILE})
        self._serve()
        self._follow()

    def _serve(self) -> None:
        built = {(version, name) for version, names in self.builds.items() for name in names}
        self.world.serve(built - self.missing, moved=self.moved)

    def _follow(self) -> None:
        """Let the group follow its channel, and check the plan of a rollout that this starts.

        A version whose rollout was replaced with stages left must go on with its old plan, from at
        least its old percentage. A version that has had no rollout must get the group's last plan.
        """
        before = self.world.rollout
        for version, replaced in self.world.state.earlier.items():
            if replaced.percent >= 100 and version in self.memory.unfinished:
                self.memory.unfinished[version] = None  # It went on, and has no stage left.
        self.world.follow()
        if self.world.rollout.version != before.version:
            self._replaced(before)
            rollout = self.world.rollout
            if unfinished := self.memory.unfinished.get(rollout.version):
                old_plan, old_percent = unfinished
                self.expect("plan", rollout.plan == old_plan and rollout.percent >= old_percent)
            elif rollout.version not in self.memory.unfinished:
                self.expect("plan", rollout.plan == self.memory.plan)

    def _start(self, version: str, plan: Plan | None) -> None:
        before = self.world.rollout
        self.world.start(version, plan)
        self._replaced(before)
        self._allow(version)
        self.memory.paused.discard(version)
        self._forget_exposure(version)
        self.memory.forced.discard(version)
        self.memory.opened_later.discard(version)

    def _replaced(self, rollout: Rollout) -> None:
        """Note what must become of a rollout that another has replaced.

        Its version must not be a fallback if an operator paused this very rollout. Nor must any
        version that is newer than the new rollout's.
        """
        if rollout.state == "paused":
            self.memory.held.add(rollout.version)
        else:
            self.memory.held.discard(rollout.version)
        self.memory.held.update(v for v in self.builds if v > self.world.rollout.version)
        if rollout.state == "finished" and not self.closed:
            self.memory.finished.add(rollout.version)
        else:
            self.memory.finished.discard(rollout.version)
        goes_on = rollout.percent < 100 and not rollout.plan.downgrade
        self.memory.unfinished[rollout.version] = (
            (rollout.plan, rollout.percent) if goes_on else None
        )
        if not goes_on:
            self._forget_exposure(rollout.version)
        self.memory.soaked = {
            pair for pair in self.memory.soaked if pair[0] != self.world.rollout.version
        }

    def _forget_exposure(self, name: str) -> None:
        """Remove the pairs of `exposed` that have `name`, which is a version or a machine's ID."""
        self.memory.exposed = {pair for pair in self.memory.exposed if name not in pair}

    def _allow(self, version: str) -> None:
        """Note that an operator has asked for a version again, which also allows its barrier."""
        self.halted -= {version, self.floors[version]}
        self.left_behind.discard(version)

    def _send(self, host: _Host, *events: Event, check: bool = False) -> None:
        world = self.world
        change = world.send(host.id, host.version, board=host.board, events=events, check=check)
        world.last = change.decision or world.last
        if host.updated_at is not None and world.now >= host.updated_at + _SOAK:
            self.witnessed[host.version].add(host.variant)
            if host.version == world.rollout.version and host.updated_at > world.rollout.created_at:
                self.memory.soaked.add((host.version, host.variant))

    def _update(self, host: _Host, fate: str, *, ordered: bool = False) -> bool:
        """Let a machine check, judge the answer, and install what is offered with the given fate.

        Return whether the machine tried to install something. The offer to a machine that has an
        operator's order is not judged, because an order overrides the stages and the halts.
        """
        self._send(host, check=True)
        decision = self.world.last
        if not ordered:
            self._judge_fallback(host, decision.goal if decision.package else "")
        if decision.package is None:
            return False
        version = decision.package.version
        if not ordered:
            self._judge_offer(host, version, decision.goal)
        if decision.wait:
            host.troubled = True
            self._send(host, Event(EventKind.DECLINED))
            return False
        self._install(host, version, fate)
        if host.version != version:
            host.troubled = True
            self.doubtful |= {version, decision.goal}
        if fate == "rollback":
            self.rolled_back |= {version, decision.goal}
            if decision.goal == self.world.rollout.version:
                self.expect("rollback", self.world.rollout.state == "stopped")
        elif fate != "error" and not ordered:
            self._judge_exposure(host, decision.goal)
        return True

    def _install(self, host: _Host, version: str, fate: str) -> None:
        if fate == "error":
            self._send(host, Event(EventKind.FAILED, error_code=9))
            return
        self._send(host, Event(EventKind.INSTALLED))
        if fate == "rollback":
            self._send(host, Event(EventKind.ROLLED_BACK, target=version, error_code=44))
        elif fate != "never boots":
            host.version = version
            host.updated_at = self.world.now
            self._send(host, Event(EventKind.REBOOTED))
        host.dead = fate in ("never boots", "dies later")

    def _judge_offer(self, host: _Host, version: str, goal: str) -> None:
        """Check that a machine may have the version that it is offered."""
        rollout = self.world.rollout
        # A machine that is in the middle of its update may have downloaded the files.
        has_files = host.troubled or (version, host.variant) not in self.missing
        is_built = host.variant in self.builds[version] and version not in self.withdrawn
        self.expect("usable", has_files and is_built and not self.moved)
        if self.halted:
            self.expect("halt", version not in self.halted)
        if self.left_behind:
            self.expect("way back", version not in self.left_behind)
        if version < host.version:
            self.expect("downgrade", version in self.ways_back)
        if self.memory.paused:
            self.expect("pause", version not in self.memory.paused)
        if goal != rollout.version:  # The rule "held" covers only fallbacks that are upgrades.
            self.expect("held", goal < host.version or goal not in self.memory.held)

    def _judge_exposure(self, host: _Host, goal: str) -> None:
        """Check that an untested version reaches few machines outside its first stage.

        Until a machine of the variant has been heard from after the soak time, each place of the
        first stage may have one substitute, and one more machine may replace a missing one. A first
        stage of two machines thus allows three others. Forced rollouts, and replaced downgrades,
        are not checked.
        """
        rollout = self.world.state.rollout_of(goal)
        is_replaced_downgrade = goal != self.world.rollout.version and goal in self.ways_back
        if rollout is None or is_replaced_downgrade or goal in self.memory.forced:
            return
        plan = rollout.plan
        # The ramp in `_PLANS` has four steps, so its first is 25 %.
        first = plan.stages[0].percent if plan.stages else 25 if plan.ramp else 100
        same_variant = {other.id for other in self.hosts if other.variant == host.variant}
        share = {
            name
            for name in same_variant
            if name in plan.canaries or shares.includes(first, name, goal)
        }
        if host.id in share:
            return
        self.memory.exposed.add((goal, host.id))
        substitutes = [name for name in same_variant if (goal, name) in self.memory.exposed]
        is_within = len(substitutes) <= max(len(share), 1) + 1
        self.expect("variant", is_within or host.variant in self.witnessed[goal])

    def _judge_fallback(self, host: _Host, goal: str) -> None:
        """Check that a machine is offered no less than a version whose rollout has finished.

        If the rollout of 2.0.0 has finished and that of 3.0.0 is running, a machine on 1.0.0 must
        get one of the two. `goal` is the version that it was offered, or "" for none. Whatever
        gives the server a good reason to refuse, such as missing files or a barrier, excuses it
        from this check.
        """
        if self.closed or self.moved or host.troubled:
            return
        for version in self.memory.finished - self.memory.held - self.withdrawn - self.doubtful:
            key = version, host.variant
            has_files = host.variant in self.builds[version] and key not in self.missing
            fits = has_files and key in self.memory.soaked
            between = host.version < version < self.world.rollout.version
            if fits and between and not self.floors[version] and not self._is_behind(*key):
                self.expect("proven", goal >= version)

    def _is_behind(self, version: str, variant: str) -> bool:
        """Return whether a replaced rollout has not yet reached 100 % of a variant's machines.

        Each variant passes the stages on its own, so arm64 may be at 40 % in a finished rollout.
        """
        own = self.world.state.earlier[version].by_variant.get(variant)
        return own is not None and own.percent < 100

    def _tick(self) -> None:
        """Let some time pass, and check that the rollout has widened only if it was allowed to."""
        before = self.world.rollout
        self.world.wait(_TICK, _TICK)
        plan = before.plan
        version = before.version
        widened = self.world.rollout.percent > before.percent
        if plan.ramp and (self.closed or self.moved or (version, "default") in self.missing):
            self.expect("idle time", not widened)
        if not widened:
            return
        self.expect("evidence", self.witnessed[version])
        has_left_canary_stage = not before.percent  # That stage has 0 %.
        if has_left_canary_stage and not plan.downgrade:
            self.expect("canaries", {host.id for host in self.hosts} >= set(plan.canaries))

    def _observe(self) -> None:
        """Check the rules that hold after every step."""
        rollout = self.world.rollout
        if rollout.state in ("stopped", "cancelled"):
            self.halted.add(rollout.version)
            self.doubtful.add(rollout.version)
        if rollout.state == "stopped":
            self.expect("silence", self.rolled_back)
        self.expect("once", max(rollout.granted, rollout.failed) <= len(self.hosts))
        progress = self.world.progress()
        if progress.seconds_left is None:
            self.expect("hint", progress.hint)


def search(first_seed: int, histories: int, fleets: int, steps: int = 50) -> Counter[str]:
    """Run histories and fleets from a seed on. Return how often each operation and rule counted."""
    counts: Counter[str] = Counter()
    for seed in range(first_seed, first_seed + histories):
        History(seed, counts).run(steps)
    for seed in range(first_seed, first_seed + fleets):
        testkit_fleet.live_through(seed, counts)
    unused = [name for name in (*OPERATIONS, *testkit_fleet.OPERATIONS, *RULES) if not counts[name]]
    assert not unused, f"these never took effect: {unused}"
    return counts
