"""From an event to decisions.

Rules, in the order in which they are kept:
1. What runs well is not moved. A new engine, told all that the registry has, decides nothing.
2. A unit is held by one machine. It goes to another when the first has let go of it, or is gone.
3. When a machine is gone, its units go elsewhere at once; those with `CutOff.STAY` never do.
   With `CutOff.KEEP` the machine's order stands until the unit runs elsewhere: if it comes back
   before, it has gone on, and nothing was interrupted.
4. Units with `MachineOf=` follow.
5. A new text starts on another machine, if there is one that fits, while the old one goes on until
   the new one does well. Units that never run twice, or belong where they are, change in place.
6. A unit with `After=` is only loaded until the others' start is over. What was started once is
   not held back again.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from dataclasses import replace

from services.fleet.engine.cluster import SHORT, Cluster
from services.fleet.engine.events import (
    Event,
    Held,
    MachineGone,
    MachineSet,
    Ready,
    Released,
    StateSet,
    Steady,
    UnitGone,
    UnitSet,
)
from services.fleet.engine.records import UP, Host, Job
from services.fleet.engine.rollout import Rollout
from services.fleet.model import CutOff, Desired, Order, Placement, Removal, Unit, UnitState

Decision = Placement | Removal

LET_GO = Order(Desired.INACTIVE)


def step(cluster: Cluster, event: Event) -> tuple[Decision, ...]:
    """Take in what happened; returns what is to be written, in this order.

    The cluster counts it as written. What the registry refuses comes back as `Held`.
    """
    return _Step(cluster).take(event)


class _Step:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.made: list[Decision] = []
        self.open: deque[Job] = deque()
        """Units to look at after those that they follow."""
        self.freed: dict[str, Host] = {}
        """Machines on which something ended, or that came."""

    def take(self, event: Event) -> tuple[Decision, ...]:
        match event:
            case UnitSet(unit):
                self.unit_set(unit)
            case UnitGone(name):
                if name in self.cluster.jobs:
                    job = self.cluster.jobs[name]
                    job.gone = True
                    self.open.append(job)
            case MachineSet(machine):
                self.machine_came(self.cluster.set_machine(machine))
            case MachineGone(number):
                self.machine_went(self.cluster.host(number))
            case Held():
                self.held(event)
            case Released(name, number):
                self.released(name, self.cluster.host(number))
            case StateSet(state):
                self.state_set(state)
            case Steady():
                self.steady(event)
            case Ready():
                self.cluster.ready = True
                self.open.extend(self.cluster.jobs.values())
        while self.cluster.ready and (self.open or self.freed):
            if self.open:
                self.settle(self.open.popleft())
            else:
                self.has_room(self.freed.pop(next(iter(self.freed))))
        return tuple(self.made)

    def free(self, host: Host) -> None:
        """Give units that wait a chance there, once the event is taken in."""
        self.freed[host.machine.number] = host

    def look_at(self, names: Iterable[str]) -> None:
        """Settle these units, once the event is taken in."""
        self.open.extend(self.cluster.jobs[name] for name in names)

    # Events

    def unit_set(self, unit: Unit) -> None:
        job = self.cluster.jobs.get(unit.name)
        if job is None:
            job = self.cluster.add_job(unit)
        else:
            self.cluster.stop_waiting(job)
            if unit.requirements != job.unit.requirements:
                for number in job.orders:
                    self.free(self.cluster.hosts[number])
            self.cluster.change(job, unit)
            job.gone = False
        self.open.append(job)
        self.look_at(self.cluster.waiting.get(unit.name, ()))
        self.let_start(job)

    def machine_came(self, host: Host) -> None:
        self.look_at(host.jobs)
        self.open.extend(self.cluster.everywhere.values())
        self.free(host)

    def machine_went(self, host: Host) -> None:
        host.alive = False
        for name in host.jobs:
            self.cluster.jobs[name].seen.pop(host.machine.number, None)
        self.look_at(host.jobs)
        for name in host.jobs:
            self.look_at(self.cluster.waiting.get(name, ()))

    def has_room(self, host: Host) -> None:
        """Give units that wait a chance, a few of each kind."""
        cluster = self.cluster
        if not host.alive or host.machine.cordoned:
            return
        for key, names in list(cluster.waiting.items()):
            if isinstance(key, str) and key != host.machine.number[:SHORT]:
                continue
            for job in [cluster.jobs[name] for name in names]:
                if host.obstacle(cluster.shape(job)):
                    break
                self.settle(job)
                if job.waits is not None and not any(cluster.shunned(job)):
                    break

    def held(self, event: Held) -> None:
        cluster = self.cluster
        job = cluster.jobs.get(event.unit)
        if job is None:
            if not event.orders and not event.machine:
                return
            job = cluster.add_job(Unit(event.unit, ""))
            job.gone = True
        for number in [one for one in job.orders if one not in event.orders]:
            cluster.leave(cluster.hosts[number], job)
        for number, order in event.orders.items():
            cluster.enter(cluster.host(number), job, order)
        holder = cluster.host(event.machine) if event.machine else None
        job.holder = holder
        self.open.append(job)

    def released(self, name: str, host: Host) -> None:
        job = self.cluster.jobs.get(name)
        if job is not None and host.machine.number in job.orders:
            self.cluster.leave(host, job)
            self.open.append(job)
            self.follow(job)
            self.free(host)

    def state_set(self, state: UnitState) -> None:
        job, host = self.cluster.jobs.get(state.name), self.cluster.host(state.machine)
        if job is None or state.machine not in job.orders:
            return
        if self.cluster.measure(host, job, state.used):
            self.free(host)
        job.seen[state.machine] = state
        if job.rollout is not None:
            if state.machine in job.rollout.trying and self.is_steady(job, state.machine):
                self.roll_on(job, job.rollout, state.machine)
        elif len(job.orders) > 1 and not job.unit.requirements.everywhere:
            self.open.append(job)
        self.let_start(job)

    def steady(self, event: Steady) -> None:
        job = self.cluster.jobs.get(event.unit)
        state = job.seen.get(event.machine) if job else None
        if (
            job is None
            or state is None
            or state.since != event.since
            or not job.does(event.machine)
        ):
            return
        job.steady[event.machine] = event.since
        if job.rollout is None:
            self.open.append(job)
        else:
            self.roll_on(job, job.rollout, event.machine)

    def is_steady(self, job: Job, number: str) -> bool:
        """Whether a unit has done well on a machine for a while; if it may soon, ask then."""
        if not job.does(number):
            return False
        since = job.seen[number].since
        if job.steady.get(number) != since:
            self.cluster.later[Steady(job.unit.name, number, since)] = None
            return False
        return True

    # Decisions

    def settle(self, job: Job) -> None:
        """Decide what is to be decided about one unit."""
        cluster, name = self.cluster, job.unit.name
        if cluster.jobs.get(name) is not job:
            return
        if not job.wanted:
            cluster.stop_waiting(job)
            for number in list(job.orders):
                self.let_go(job, cluster.hosts[number], "nobody wants it to run")
            if job.gone and not job.orders:
                cluster.drop_job(job)
        elif job.unit.requirements.everywhere:
            self.settle_everywhere(job)
        elif job.holder is None:
            self.find_place(job)
        elif job.holder.alive:
            self.settle_held(job, job.holder)
        elif job.unit.requirements.cut_off is not CutOff.STAY:
            self.find_place(job)

    def settle_held(self, job: Job, host: Host) -> None:
        self.cluster.stop_waiting(job)
        number = host.machine.number
        order = job.orders.get(number)
        if order is None or order.desired is Desired.INACTIVE:
            return  # it goes on when the machine has let go
        if order.hash != job.unit.hash and self.hand_over(job, host, order):
            return
        reason = self.misplaced(job, host)
        if reason:
            self.let_go(job, host, reason)
            return
        if order != self.order(job, number)[0]:
            self.tell(job, host, job.reason or "it runs there")
        others = [one for one in job.orders if one != number]
        launched = job.unit.desired is Desired.LAUNCHED
        if others and (self.is_steady(job, number) or not launched):
            for other in others:
                self.let_go(job, self.cluster.hosts[other], f"it runs on {number[:SHORT]}")

    def hand_over(self, job: Job, host: Host, order: Order) -> bool:
        """Have a unit with a new text start elsewhere, while the old one goes on; whether it does.

        If a machine still has the text that is wanted now, the unit goes back there.
        """
        name, wanted, state = job.unit.name, job.order, job.seen.get(host.machine.number)
        if job.alone or order.alone or not wanted.desired is order.desired is Desired.LAUNCHED:
            return False
        for number, other in job.orders.items():
            there = self.cluster.hosts[number]
            if there.alive and (other.hash, other.desired) == (wanted.hash, wanted.desired):
                self.place(job, there, "it went on there")
                self.open.append(job)
                return True
        bound = job.unit.requirements.machine or job.unit.requirements.machine_of
        if bound or self.cluster.followers.get(name) or len(job.orders) > 1:
            return False
        if state is None or state.active not in UP:
            return False
        best = self.cluster.best(job, besides=host)
        if best is None:
            return False
        before = host.machine.number[:SHORT]
        self.place(job, best[0], f"its new text starts there, while {before} goes on")
        return True

    def settle_everywhere(self, job: Job) -> None:
        rollout, told = Rollout(), []
        for number, host in list(self.cluster.hosts.items()):
            order = job.orders.get(number)
            if order is None:
                if not self.cluster.obstacle(host, job):
                    self.tell(job, host, "it is global")
            elif host.alive and order.desired is not Desired.INACTIVE:
                wanted, _ = self.order(job, number)
                if not self.cluster.shape(job).admits(host.machine.metadata):
                    self.let_go(job, host, "the machine's metadata changed")
                elif order == wanted:
                    told.append(number)
                elif order.desired is wanted.desired is Desired.LAUNCHED and self.is_up(
                    job, number
                ):
                    rollout.behind.append(number)
                else:
                    self.tell(job, host, "it is global")
        job.rollout = rollout if rollout.behind else None
        if job.rollout is not None:
            rollout.trying = {number for number in told if not self.is_steady(job, number)}
            self.roll(job, rollout)

    def is_up(self, job: Job, number: str) -> bool:
        """Whether a unit may run on a machine, so that changing it interrupts something."""
        state = job.seen.get(number)
        return state is None or state.active not in ("failed", "inactive")

    def roll_on(self, job: Job, rollout: Rollout, number: str) -> None:
        """A changed unit does well on a machine."""
        rollout.trying.discard(number)
        self.roll(job, rollout)

    def roll(self, job: Job, rollout: Rollout) -> None:
        """Change a global unit on the next machines, if it does well on those before."""
        hosts = self.cluster.hosts
        rollout.behind = [one for one in rollout.behind if hosts[one].alive and one in job.orders]
        for number in rollout.more(len(job.orders)):
            self.tell(job, hosts[number], "it is global")
        if not rollout.behind:
            job.rollout = None

    def misplaced(self, job: Job, host: Host) -> str:
        """Why a unit can no longer stay where it is; empty if it can."""
        wanted = job.unit.requirements
        if wanted.machine and self.cluster.find_host(wanted.machine) is not host:
            return f"it belongs on {wanted.machine}"
        if not self.cluster.shape(job).admits(host.machine.metadata):
            return "the machine's metadata is not what it needs"
        for peer in wanted.machine_of:
            if self.cluster.jobs.get(peer) is None or self.stands(peer) is not host:
                return f"{peer} is not there any more"
        return ""

    def stands(self, name: str) -> Host | None:
        """The machine on which a unit is to stay."""
        job = self.cluster.jobs.get(name)
        if job is None or job.holder is None or not job.wanted:
            return None
        order = job.orders.get(job.holder.machine.number)
        return None if order is None or order.desired is Desired.INACTIVE else job.holder

    def find_place(self, job: Job) -> None:
        """Place a unit, or let it wait."""
        cluster, wanted = self.cluster, job.unit.requirements
        for host in [cluster.hosts[number] for number in job.orders]:
            if host.alive and job.orders[host.machine.number].desired is not Desired.INACTIVE:
                reason = self.misplaced(job, host)
                if not reason:
                    self.place(job, host, "it went on there")
                    return
                self.let_go(job, host, reason)
        if counterpart := cluster.counterpart(job):
            cluster.wait(job, counterpart)
            return
        if wanted.machine or wanted.machine_of:
            self.place_bound(job)
            return
        best = cluster.best(job)
        if best is None:
            shunned, ports = cluster.shunned(job)
            cluster.wait(job, (cluster.shape(job), ports, bool(shunned)))
            return
        host, of = best
        how = "fullest" if wanted.pack else "least loaded"
        self.place(job, host, f"{how} of {of} machines that fit")

    def place_bound(self, job: Job) -> None:
        """Place a unit that names its machine, or units that it stands beside."""
        cluster, wanted = self.cluster, job.unit.requirements
        hosts = {self.stands(peer) for peer in wanted.machine_of}
        if wanted.machine:
            hosts.add(cluster.find_host(wanted.machine))
        host = hosts.pop()
        if hosts or host is None:
            # Its peers' moves wake it; a machine that was never seen does by its number.
            cluster.wait(job, wanted.machine[:SHORT])
        elif cluster.obstacle(host, job):
            cluster.wait(job, host.machine.number[:SHORT])
        else:
            beside = ", ".join(wanted.machine_of)
            self.place(job, host, f"beside {beside}" if beside else "the machine that it names")

    def place(self, job: Job, host: Host, reason: str) -> None:
        cluster, before = self.cluster, job.holder
        cluster.stop_waiting(job)
        if before is not None and job.alone:
            cluster.leave(before, job)
        job.holder = host
        self.tell(job, host, reason, before)
        for other in self.replaced(job, host):
            self.let_go(other, host, f"it gives way to {job.unit.name}")
        self.follow(job)

    def tell(self, job: Job, host: Host, reason: str, before: Host | None = None) -> None:
        number, everywhere = host.machine.number, job.unit.requirements.everywhere
        if before is None and number in job.orders and not everywhere:
            before = host
        order, awaited = self.order(job, number)
        job.reason = reason
        self.cluster.enter(host, job, order)
        self.made.append(
            Placement(
                job.unit.name,
                number,
                f"{reason}; it starts after {awaited}" if awaited else reason,
                order,
                before.machine.number if before else "",
                everywhere,
                job.alone,
                meanwhile=before is not None and before is not host and before.alive,
            )
        )

    def order(self, job: Job, number: str) -> tuple[Order, str]:
        """What a machine should be told of a unit, and the unit after which it may start."""
        order, now = job.order, job.orders.get(number)
        if order.desired is Desired.LAUNCHED and (now is None or now.desired is not order.desired):
            for name in job.unit.requirements.after:
                peer = self.cluster.jobs.get(name)
                if peer and peer.starting and not self.cluster.comes_after(name, job.unit.name):
                    return replace(order, desired=Desired.LOADED), name
        return order, ""

    def let_start(self, job: Job) -> None:
        """Look at those again that were to start after a unit, if they may now."""
        successors = self.cluster.successors.get(job.unit.name)
        if successors and not job.starting:
            self.look_at(successors)

    def replaced(self, job: Job, host: Host) -> list[Job]:
        """Units that have to leave for this one."""
        if not job.unit.requirements.replaces:
            return []
        others = [self.cluster.jobs[name] for name in host.jobs if name != job.unit.name]
        return [other for other in others if job.replaces(other)]

    def let_go(self, job: Job, host: Host, reason: str) -> None:
        number, held = host.machine.number, job.holder is host
        if host.alive:
            if job.orders[number].desired is Desired.INACTIVE:
                return
            job.orders[number] = LET_GO
        else:
            self.cluster.leave(host, job)
        self.made.append(Removal(job.unit.name, number, reason, not host.alive, held))
        self.follow(job)

    def follow(self, job: Job) -> None:
        """Look at those that name a unit in `MachineOf=` or `After=`, or wait for it, again."""
        self.look_at(self.cluster.followers.get(job.unit.name, ()))
        self.look_at(self.cluster.waiting.get(job.unit.name, ()))
        self.let_start(job)
