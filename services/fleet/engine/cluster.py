"""What the engine knows of a cluster. `step` changes it; others read."""

from __future__ import annotations

from services.fleet.engine.events import Steady
from services.fleet.engine.machine_index import Key, MachineIndex
from services.fleet.engine.patterns import Patterns, is_wild
from services.fleet.engine.records import Host, Job, Shape, count
from services.fleet.model import Machine, Need, Order, Unit

SHORT = 8
"""Characters of a machine's number that name it."""
CROWDED = 16
"""A port taken on more machines than this has orders of its own."""

NOWHERE: frozenset[int] = frozenset()


class Cluster:
    """All machines and units."""

    def __init__(self) -> None:
        self.jobs: dict[str, Job] = {}
        self.hosts: dict[str, Host] = {}
        self.ready = False
        self.everywhere: dict[str, Job] = {}
        """The global units."""
        self.followers: dict[str, dict[str, None]] = {}
        """By unit: those that name it in `MachineOf=`."""
        self.successors: dict[str, dict[str, None]] = {}
        """By unit: those that name it in `After=`."""
        self.later: dict[Steady, None] = {}
        """What the engine is to be told again in a while. Whoever feeds it empties this."""
        self.waiting: dict[object, dict[str, None]] = {}
        """Units that fit nowhere, by what they have in common."""
        self._index = MachineIndex()
        self._patterns = Patterns()
        self._exact: dict[str, set[str]] = {}
        """By unit: those that name it, and no pattern, in `Conflicts=` or `Replaces=`."""
        self._short: dict[str, str] = {}
        self._shapes: dict[object, Shape] = {}

    # Units

    def add_job(self, unit: Unit) -> Job:
        """Take in a unit that is new."""
        job = self.jobs[unit.name] = Job(unit, self._patterns.add_name(unit.name))
        self._name_others(job)
        return job

    def change(self, job: Job, unit: Unit) -> None:
        """Replace a unit's text or desired state, and what it takes where it is."""
        if unit.requirements == job.unit.requirements:
            job.unit = unit
            return
        places = [self.hosts[number] for number in job.orders]
        for host in places:
            self._leave(host, job)
        self._forget_others(job)
        job.unit, job.shape = unit, None
        orders, job.orders = job.orders, {}  # it is nowhere while its own patterns may match it
        self._name_others(job)
        job.orders = orders
        for host in places:
            self._enter(host, job)

    def drop_job(self, job: Job) -> None:
        """Forget a unit that is nowhere."""
        self._forget_others(job)
        self._patterns.remove_name(job.unit.name)
        self.stop_waiting(job)
        del self.jobs[job.unit.name]

    def _name_others(self, job: Job) -> None:
        name, wanted = job.unit.name, job.unit.requirements
        for pattern in (*wanted.conflicts, *wanted.replaces):
            if is_wild(pattern):
                for matched in self._patterns.use(pattern, name):
                    self._match(self.jobs[matched], pattern)
            else:
                self._exact.setdefault(pattern, set()).add(name)
        for peer in wanted.machine_of:
            self.followers.setdefault(peer, {})[name] = None
        for peer in wanted.after:
            self.successors.setdefault(peer, {})[name] = None
        if wanted.everywhere:
            self.everywhere[name] = job

    def _match(self, job: Job, pattern: str) -> None:
        """A pattern is new, and matches a unit that was there before."""
        if pattern not in job.matched:
            job.matched, job.shape = tuple(sorted((*job.matched, pattern))), None
            for number in job.orders:
                count(self.hosts[number].matched, pattern, 1)

    def _forget_others(self, job: Job) -> None:
        name, wanted = job.unit.name, job.unit.requirements
        for pattern in {*wanted.conflicts, *wanted.replaces}:
            if is_wild(pattern):
                self._patterns.disuse(pattern, name)
            else:
                self._exact[pattern].discard(name)
        for peer in set(wanted.machine_of):
            self.followers[peer].pop(name, None)
        for peer in wanted.after:
            self.successors[peer].pop(name, None)
        self.everywhere.pop(name, None)

    def shape(self, job: Job) -> Shape:
        """What the unit has in common with others like it."""
        if job.shape is not None:
            return job.shape
        wanted, need = job.unit.requirements, job.unit.requirements.need
        parts = (
            tuple(sorted(wanted.metadata.items())),
            need.cpu,
            need.memory,
            need.disk,
            tuple(one for one in wanted.conflicts if is_wild(one)),
            job.matched,
            wanted.wishes,
            wanted.pack,
        )
        job.shape = self._shapes.get(parts)
        if job.shape is None:
            job.shape = self._shapes[parts] = Shape(*parts)
        return job.shape

    def rivals(self, job: Job) -> list[Job]:
        """Units that this one rules out by name, or that rule it out by name."""
        name = job.unit.name
        named = (*job.unit.requirements.conflicts,)
        found = [self.jobs[other] for other in named if other in self.jobs and other != name]
        found += [self.jobs[other] for other in self._exact.get(name, ()) if other != name]
        return found

    def counterpart(self, job: Job) -> str:
        """A unit on a machine that this one is to replace, and the other way round; or nothing.

        They would take turns for ever, so that the first one stays.
        """
        name = job.unit.name
        if not job.unit.requirements.replaces:
            return ""
        users = self._exact.get(name, set()).union(*map(self._patterns.users, job.matched))
        for other in sorted(users - {name}):
            there = self.jobs[other]
            if (
                there.wanted
                and there.holder is not None
                and there.holder.alive
                and there.replaces(job)
                and job.replaces(there)
            ):
                return other
        return ""

    def comes_after(self, name: str, other: str) -> bool:
        """Whether a unit waits for another one, directly or not."""
        known, new = {name}, [name]
        while new and other not in known:
            job = self.jobs.get(new.pop())
            peers = set(job.unit.requirements.after) - known if job else set()
            known |= peers
            new += peers
        return other in known

    # Machines

    def host(self, number: str) -> Host:
        """A machine; one that was never seen counts as away."""
        host = self.hosts.get(number)
        if host is None:
            host = self.hosts[number] = Host(len(self._index.hosts), Machine(number))
            self._index.hosts.append(host)
            self._short.setdefault(number[:SHORT], number)
        return host

    def find_host(self, text: str) -> Host | None:
        """By number, or by its first characters."""
        return self.hosts.get(text) or self.hosts.get(self._short.get(text, ""))

    def set_machine(self, machine: Machine) -> Host:
        """A machine is there, or is there with other properties."""
        host = self.host(machine.number)
        counted = [(self.jobs[name], host.jobs[name]) for name in host.jobs]
        for job, _ in counted:
            self._count_spread(host, job, -1)
        host.machine, host.alive = machine, True
        for job, _ in counted:
            self._count_spread(host, job, 1)
        host.weigh()
        self._index.offer(host)
        return host

    def enter(self, host: Host, job: Job, order: Order) -> None:
        """Note what a machine is told of a unit."""
        is_new = host.machine.number not in job.orders
        job.orders[host.machine.number] = order
        if is_new:
            self._enter(host, job)

    def leave(self, host: Host, job: Job) -> None:
        """Note that a machine has nothing to do with a unit any more."""
        number = host.machine.number
        if job.orders.pop(number, None) is not None:
            self._leave(host, job)
        if job.holder is host:
            job.holder = None
        job.seen.pop(number, None)
        job.steady.pop(number, None)

    def measure(self, host: Host, job: Job, used: Need) -> bool:
        """Correct what a unit takes by what it was seen to take; whether that is new."""
        declared, before = job.unit.requirements.need, host.jobs[job.unit.name]
        now = declared.at_least(used)
        if now == before:
            return False
        self._take(host, job, -1)
        host.jobs[job.unit.name] = now
        self._take(host, job, 1)
        self._index.offer(host)
        return True

    def _enter(self, host: Host, job: Job) -> None:
        host.jobs[job.unit.name] = job.unit.requirements.need
        self._take(host, job, 1)
        self._note(host, job, 1)
        self._index.offer(host, more_room=False)

    def _leave(self, host: Host, job: Job) -> None:
        self._take(host, job, -1)
        self._note(host, job, -1)
        del host.jobs[job.unit.name]
        host.weigh()
        self._index.offer(host)

    def _take(self, host: Host, job: Job, sign: int) -> None:
        need = host.jobs[job.unit.name]
        host.take(need, job.unit.requirements.need, sign)
        for port in need.ports:
            users = self._index.ports.setdefault(port, set())
            (users.add if sign > 0 else users.discard)(host.index)

    def _note(self, host: Host, job: Job, sign: int) -> None:
        wanted = job.unit.requirements
        for pattern in job.matched:
            count(host.matched, pattern, sign)
        for pattern in (*wanted.conflicts, *wanted.replaces):
            count(host.named, pattern, sign)
        self._count_spread(host, job, sign)

    def _count_spread(self, host: Host, job: Job, sign: int) -> None:
        spread = job.unit.requirements.spread
        if spread:
            self._index.count(template(job.unit.name), spread, host, sign)

    # Choosing and waiting

    def best(self, job: Job, besides: Host | None = None) -> tuple[Host, int] | None:
        """The best machine for a unit and how many came into question; None if none fits."""
        wanted = job.unit.requirements
        shunned, ports = self.shunned(job)
        if besides is not None:
            shunned |= {besides.index}
        key: Key = (self.shape(job), ports, wanted.spread)
        return self._index.best(key, template(job.unit.name) if wanted.spread else "", shunned)

    def shunned(self, job: Job) -> tuple[frozenset[int], frozenset[int]]:
        """Machines that do not fit this very unit, and those of its ports that are crowded."""
        rivals, ports = self.rivals(job), job.unit.requirements.need.ports
        if not rivals and not ports:
            return NOWHERE, NOWHERE
        shunned = {self.hosts[number].index for one in rivals for number in one.orders}
        crowded = []
        for port in ports:
            users = self._index.ports.get(port, NOWHERE)
            if len(users) > CROWDED:
                crowded.append(port)
            else:
                shunned |= users
        return frozenset(shunned), frozenset(crowded)

    def obstacle(self, host: Host, job: Job) -> str:
        """Why a machine cannot take a unit; empty if it can."""
        found = host.obstacle(self.shape(job))
        if found:
            return found
        for port in sorted(job.unit.requirements.need.ports):
            if host.index in self._index.ports.get(port, ()):
                return f"with port {port} taken"
        for rival in self.rivals(job):
            if host.machine.number in rival.orders:
                return f"with {rival.unit.name}, which it is not to stand beside"
        return ""

    def wait(self, job: Job, key: object) -> None:
        """Keep a unit that fits nowhere until something changes for units like it."""
        if job.waits != key:
            self.stop_waiting(job)
            job.waits = key
            self.waiting.setdefault(key, {})[job.unit.name] = None

    def stop_waiting(self, job: Job) -> None:
        """Take a unit out of its list."""
        if job.waits is not None:
            names = self.waiting[job.waits]
            del names[job.unit.name]
            if not names:
                del self.waiting[job.waits]
            job.waits = None


def template(name: str) -> str:
    """What instances have in common; the name itself where there is none."""
    return name.partition("@")[0]
