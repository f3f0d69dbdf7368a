"""Tests for finding and stopping a unit's containers, with scripts in place of the engines."""

import json

import pytest

from services.fleet import unit as units
from services.fleet.agent.containers import LABEL, ContainerError, Containers, drop_in
from services.lib.runtime import tasks

WEB = units.unit("web@1.service", "[Service]\nExecStart=/usr/bin/docker start -a old-%i\n")
PODMAN = [
    {"Id": "p1", "Names": ["a"], "Labels": {LABEL: WEB.name}, "Pid": 0, "State": "running"},
    {"Id": "p2", "Names": ["old-1"], "Labels": None, "Pid": 0, "State": "paused"},
    {"Id": "p3", "Names": ["b"], "Labels": {LABEL: WEB.name}, "Pid": 0, "State": "exited"},
    {"Id": "p4", "Names": ["c"], "Labels": {LABEL: "web@10.service"}, "Pid": 0, "State": "running"},
]
DOCKER = [
    {
        "Id": "d1",
        "Name": "/d",
        "Config": {"Labels": {LABEL: WEB.name}},
        "State": {"Running": True, "Pid": 0},
    },
    {"Id": "d2", "Name": "/e", "Config": {"Labels": {}}, "State": {"Running": True, "Pid": 0}},
]


def machine(directory, on_stop):
    (directory / "crun/p1").mkdir(parents=True)
    (directory / "docker.pid").touch()
    for name, rows in (("podman", PODMAN), ("docker", DOCKER)):
        (directory / f"{name}.json").write_text(json.dumps(rows))
        (directory / name).write_text(
            '#!/bin/sh\ncase "$*" in update*) echo "$*" >>$0.log;;\n'
            f'stop*) echo "$*" >>$0.log; {on_stop};;\n'
            '"ps --quiet") echo d1 d2;;\n*) cat $0.json;;\nesac\n'
        )
        (directory / name).chmod(0o755)
    return Containers(directory, f"{directory}:/usr/bin:/bin")


def test_only_the_units_own_containers_are_stopped(tmp_path):
    tasks.run(machine(tmp_path, "echo [] >$0.json").stop(WEB))
    assert (tmp_path / "podman.log").read_text() == "stop p1 p2\n"
    assert (tmp_path / "docker.log").read_text() == "update --restart=no d1\nstop d1\n"


def test_container_that_a_unit_only_restarts_is_not_its_own(tmp_path):
    job = units.unit("job.service", "[Service]\nType=oneshot\nExecStart=docker restart c\n")
    assert tasks.run(machine(tmp_path, "true").of(job)) == []


def test_surviving_container_is_an_error(tmp_path):
    with pytest.raises(ContainerError, match="container a is still running: .* stop failed: busy"):
        tasks.run(machine(tmp_path, "echo busy >&2; exit 1").stop(WEB))


def test_no_engine_is_started_if_none_is_running(tmp_path):
    assert tasks.run(Containers(tmp_path, "/absent").of(WEB)) == []


@pytest.mark.parametrize(
    ("text", "ends_them"),
    [
        ("ExecStart=docker run db", False),
        ("ExecStart=docker run db\n[X-Fleet]\nSingleWriter=true", True),
        ("ExecStart=docker run -itd db\n[X-Fleet]\nSingleWriter=true", False),
    ],
)
def test_drop_in(text, ends_them):
    unit = units.unit("db.service", f"[Service]\n{text}\n")
    found = drop_in(unit, units.parse(unit.contents))
    assert f"Environment={LABEL}=%n\n" in found
    assert ("ExecStopPost=" in found) == ends_them
