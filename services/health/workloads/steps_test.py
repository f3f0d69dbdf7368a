import os
from collections import Counter

from services.health.workloads import steps
from services.health.workloads.judge import Observation, Phase
from services.health.workloads.testkit import Service, World, search
from services.lib.machine.workloads import Blame, Failure, Findings, Kind, Workload
from services.lib.release.version import Version


def test_random_histories(tmp_path, monkeypatch):
    monkeypatch.setattr(os, "fsync", lambda _: None)
    search(range(25), tmp_path)


def test_a_service_that_survives_no_reboot_delays_one_release_twice(tmp_path):
    world = World(0, tmp_path, counts := Counter())
    world.services = {Workload(Kind.UNIT, "a.service"): Service(True, False, 1)}
    boot = world.boot
    world.boot = lambda: setattr(world, "is_outage", True) or boot()
    for hour in range(4):
        if hour in (0, 3):
            world.installer.offered = Version(2 + hour, 0, 0)
        world.is_outage = False  # The owner starts it by hand.
        world.hour()
    assert (counts["retried"], counts["kept"], world.version) == (2, 2, "5.0.0")


def test_a_service_that_gives_up_after_a_minute_on_the_old_release_blames_no_release(tmp_path):
    world, service = World(0, tmp_path, Counter()), Workload(Kind.UNIT, "a.service")
    steps.record(world, world.files)
    world.files.save_findings(Findings(Failure("2.0.0", {service: "has failed"})))
    running = Observation(Phase.RUNNING, started=5, running_since=5)
    failed = Observation(Phase.DOWN, "has failed", 5)
    world.observe = lambda _: {service: running if world.uptime < 65 else failed}
    world.boot()
    assert world.files.findings().failure.blame is Blame.ELSEWHERE


def test_an_engine_that_does_not_respond_at_the_shutdown_keeps_its_earlier_record(tmp_path):
    world = World(0, tmp_path, Counter())
    ran = steps.record(world, world.files).workloads
    unreadable = Observation(Phase.DOWN, "cannot be checked", is_unreadable=True)
    world.survey = lambda known: dict.fromkeys((*known, Workload(Kind.PODMAN, "new")), unreadable)
    assert ran and steps.record(world, world.files).workloads == ran


def test_going_back_expects_nothing(tmp_path):
    world = World(0, tmp_path, Counter())
    steps.record(world, world.files)
    world.installer.running, world.installer.boot_unconfirmed = Version(0, 0, 9), True
    world.breaks = {"0.9.0": set(world.services)}
    assert world.boot()


def test_a_quick_service_delays_the_good_mark_by_less_than_a_minute(tmp_path):
    world = World(0, tmp_path, Counter())
    world.services = {Workload(Kind.UNIT, "a.service"): Service(False, True, 1)}
    steps.record(world, world.files)
    world.installer.running, world.installer.boot_unconfirmed = Version(2, 0, 0), True
    assert world.boot() and world.uptime < 60


def test_a_slow_look_does_not_make_a_crash_loop_steady(tmp_path):
    world, service = World(0, tmp_path, Counter()), Workload(Kind.UNIT, "a.service")
    world.services = {service: Service(False, True, 1)}
    steps.record(world, world.files)
    world.installer.running, world.installer.boot_unconfirmed = Version(2, 0, 0), True

    def observe(workloads):
        seen = Observation(Phase.RUNNING, started=world.uptime, running_since=world.uptime)
        world.uptime += 40
        return {service: seen} if service in workloads else {}

    world.observe = observe
    assert not world.boot()
