import os
import time

import pytest

from services.fleet.agent import timer_runs
from services.fleet.agent.timer_runs import TimerRuns
from services.fleet.unit import timers

DAILY = "[Timer]\nOnCalendar=daily\n"


@pytest.fixture
def runs(tmp_path, monkeypatch):
    monkeypatch.setattr(timer_runs, "STAMPS", tmp_path)
    (tmp_path / "stamp-job.timer").touch()
    os.utime(tmp_path / "stamp-job.timer", (100, 100))
    return TimerRuns("job.timer", timers.read("job.timer", DAILY))


def test_the_clusters_record_replaces_the_machines_own_stamp(runs):
    runs.resume(1800000000.123)
    assert runs.stamp() == runs.last_run == 1800000000.123


def test_a_timer_without_a_record_starts_from_now(runs):
    before = time.time()
    runs.resume(0)
    assert runs.stamp() >= before - 0.001


@pytest.mark.parametrize(("is_waiting", "expected"), [(False, 200), (True, 300)])
def test_a_run_that_was_cut_short_counts_only_if_the_timer_goes_on(runs, is_waiting, expected):
    runs.resume(200)
    runs.was_interrupted = True
    runs.on_idle(300, is_waiting=is_waiting)
    assert runs.last_run == expected


@pytest.mark.parametrize(
    ("more", "job", "catches_up"),
    [
        ("", "a@1.service", True),
        ("Unit=b@%i.service\n", "b@1.service", True),
        ("Persistent=false\n", "a@1.service", False),
        ("OnBootSec=1m\n", "a@1.service", False),
        ("OnBootSec=1m\nPersistent=yes\n", "a@1.service", True),
    ],
)
def test_settings(more, job, catches_up):
    found = timers.read("a@1.timer", DAILY + more)
    assert (found.job, found.catches_up) == (job, catches_up)
