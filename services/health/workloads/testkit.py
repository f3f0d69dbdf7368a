"""Random histories of one machine, with the real check and the real update agent.

What never happens: a release that breaks a counted service is kept, a good release is blamed while
only an outage or the owner is the cause, or a slow start is interrupted. What must happen: once the
faults have stopped, the machine runs the last good release, without its owner.
"""

import datetime
import random
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass, field

from services.health.workloads import steps
from services.health.workloads.judge import Observation, Phase
from services.lib.machine.workloads import Kind, Workload, WorkloadFiles
from services.lib.release.version import Version
from services.update.agent.engine import Engine, Environment
from services.update.agent.testkit import NOW, FakeMachine
from services.update.install.request import Outcome
from services.update.machine import status
from services.update.settings import Settings

BOOTS = 3


class PowerCutError(Exception):
    pass


@dataclass
class Service:
    """`start_s` is how long it converts its data on a release that it has not seen before."""

    is_remote: bool
    restarts: bool
    start_s: float
    is_stopped: bool = False
    is_broken_by_owner: bool = False
    converted: set = field(default_factory=set)


class Installer(FakeMachine):
    def attempt(self, request):
        if self.offered in request.state.failed or self.boot_unconfirmed:
            return Outcome(None, "nothing to install")
        return super().attempt(request)


class World:
    """A machine, its boot loader and its owner. It is the `WorkloadHost` of the steps."""

    is_development_image = False

    def __init__(self, seed, directory, counts):
        self.random = random.Random(seed)
        self.counts = counts
        self.files = WorkloadFiles(directory / "workloads")
        self.state_path = directory / "state.json"
        self.installer = Installer(Version(1, 0, 0), Version(1, 0, 0))
        self.services = {
            Workload(Kind.UNIT, f"{number}.service"): Service(
                is_remote=self.random.random() < 0.4,
                restarts=self.random.random() < 0.5,
                start_s=self.random.choice((1, 1, 20, 1000)),
            )
            for number in range(self.random.randint(1, 4))
        }
        self.breaks = {}
        self.removes = {}
        self.is_outage = self.is_checking = self.has_faults = False
        self.boots = 0
        self.uptime = 5000.0
        self.elapsed = 0.0

    @property
    def version(self):
        return str(self.installer.running)

    @property
    def is_boot_counted(self):
        return self.installer.boot_unconfirmed

    def now(self):
        return self.uptime

    def sleep(self, seconds):
        self.uptime += seconds * 3
        if not self.has_faults:
            return
        dice = self.random.random()
        if dice < 0.001:
            self.counts["power cut"] += 1
            raise PowerCutError
        if dice > 0.999:
            self.counts["stop during the check"] += 1
            self.random.choice(list(self.services.values())).is_stopped = True
        if 0.5 < dice < 0.51:
            self.engine().check()
            assert self.installer.next_boot_version is None

    def works(self, workload):
        service = self.services[workload]
        is_broken = workload in self.breaks.get(self.version, ()) or service.is_broken_by_owner
        return not is_broken and not (service.is_remote and self.is_outage)

    def is_expected(self, workload):
        is_removed = workload in self.removes.get(self.version, ())
        return not is_removed and not self.services[workload].is_stopped

    def survey(self, known):
        return self.observe(self.services)

    def observe(self, workloads):
        return {workload: self._observe(workload) for workload in workloads}

    def _observe(self, workload):
        if workload == steps.PROBE:
            return Observation(Phase.RUNNING)
        service = self.services[workload]
        if not self.is_expected(workload):
            return Observation(Phase.NOT_EXPECTED)
        if not self.works(workload) and service.restarts:
            started = self.uptime - self.uptime % 10
            phase = Phase.RUNNING if self.uptime % 10 < 5 else Phase.STARTING
            return Observation(phase, started=started, running_since=started, restarts=9)
        if not self.works(workload):
            return Observation(Phase.DOWN, "has failed", 5)
        ready = 5 + (1 if self.version in service.converted else service.start_s)
        if self.uptime < ready:
            return Observation(Phase.STARTING, started=5)
        return Observation(Phase.RUNNING, started=5, running_since=ready)

    def start_socket_daemons(self, workloads):
        pass

    def last_lines(self, workload):
        return "its last line\n"

    def engine(self):
        return Engine(
            Environment(
                lambda: self.installer,
                Settings,
                lambda: None,
                lambda _: None,
                str(self.boots),
                lambda: NOW + datetime.timedelta(seconds=self.elapsed),
                self.state_path,
                record_workloads=lambda: steps.record(self, self.files),
                is_checking_workloads=lambda: self.is_checking,
            )
        )

    def boot(self):
        """Boot the running release, and return whether its check passes."""
        while True:
            self.boots = self.boots + 1
            self.uptime = 5.0
            self.is_checking = True
            for service in self.services.values():
                service.is_stopped = False
            with suppress(PowerCutError):
                failure = steps.check(self, self.files)
                self.is_checking = False
                return failure is None

    def take_update(self):
        """Reboot into the staged release, and check the rules on what follows."""
        old = self.installer.running
        new = self.installer.next_boot_version
        ran = {key for key in self.services if self.is_expected(key) and self.works(key)}
        if self.has_faults and self.random.random() < 0.2:
            self.counts["reboot by a power cut"] += 1
        else:
            steps.record(self, self.files)
        is_known_fragile = {key for key, n in self.files.findings().false_alarms.items() if n > 1}
        if self.has_faults and self.random.random() < 0.3:
            self.is_outage = True
        self.installer.running = new
        self.installer.next_boot_version = None
        self.installer.boot_unconfirmed = True
        for _ in range(BOOTS):
            is_kept = self.boot()
            counted = {key for key in ran - is_known_fragile if self.is_expected(key)}
            assert all(
                self._observe(key).phase is not Phase.STARTING for key in counted & self.up()
            )
            if is_kept:
                assert counted <= self.up()
                break
        else:
            assert counted - self.up()
            self.installer.running = old
        self.installer.boot_unconfirmed = False
        if not is_kept:
            self.boot()
        self.uptime += 5000
        self.engine().pin(None)  # Any operation records the result.
        self.check_blame(new, is_kept)

    def up(self):
        return set(filter(self.works, self.services))

    def check_blame(self, version, is_kept):
        state = status.load(self.state_path)
        if version in state.failed:
            assert self.breaks.get(str(version)), "a good release was blamed"
            assert any(str(key) in state.history[-1].cause for key in self.breaks[str(version)])
        self.counts["kept" if is_kept else "blamed" if version in state.failed else "retried"] += 1

    def hour(self):
        self.elapsed += 3600
        self.engine().check()
        if self.installer.next_boot_version:
            self.take_update()

    def publish(self, *, is_good=False):
        self.installer.offered = Version(self.installer.offered.build + 1, 0, 0)
        victim = self.random.choice(list(self.services))
        dice = self.random.random()
        if dice < 0.4 and not is_good:
            self.breaks[str(self.installer.offered)] = {victim}
        elif dice > 0.9:
            self.counts["removed"] += 1
            self.removes[str(self.installer.offered)] = {victim}

    def act(self):
        service = self.random.choice(list(self.services.values()))
        dice = self.random.random()
        if dice < 0.5:
            self.publish()
        elif dice < 0.6:
            service.is_stopped = True
        elif dice < 0.7:
            service.is_broken_by_owner = not service.is_broken_by_owner
        else:
            self.is_outage = False


def search(seeds, directory):
    """Run a history for each seed, and require that each kind of event has happened."""
    counts = Counter()
    for seed in seeds:
        world = World(seed, directory / str(seed), counts)
        try:
            _run(world, counts)
        except AssertionError as error:
            raise AssertionError(f"in the history {seed}: {error}") from error
    assert len(counts) == 7, counts
    return counts


def _run(world, counts):
    world.has_faults = True
    for _ in range(12):
        world.act()
        world.hour()
    world.has_faults = False
    world.publish(is_good=True)
    rollbacks = counts["retried"] + counts["blamed"]
    world.hour()
    assert world.installer.running == world.installer.offered
    assert counts["retried"] + counts["blamed"] == rollbacks
