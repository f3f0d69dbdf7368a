"""Metadata, updates and drains, with the real engine."""

import asyncio
import re
import sys
import threading
import time
from contextlib import suppress

import pytest

from services.fleet.api import goal_backend, testkit
from services.fleet.api.inprocess import serving
from services.fleet.client import Cluster, FleetError, lifecycle, waiting
from services.fleet.ctl.program import main
from services.fleet.engine import leader
from services.fleet.model import FleetMachine

MACHINES = [
    FleetMachine(str(n) * 32, f"10.0.0.{n}", {"zone": "a"}, hostname=f"m{n}") for n in (1, 2, 3)
]
OLD, NEW = "[Service]\nExecStart=/bin/old\n", "[Service]\nExecStart=/bin/new\n"
ALONE = "[X-Fleet]\nConflicts=a@*.service\n"


@pytest.fixture
def fleetctl(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(waiting, "MIN_HEALTHY_S", 0.0)
    monkeypatch.setattr(leader, "MIN_HEALTHY_S", 0.0)
    monkeypatch.setattr(waiting, "ATTEMPT_S", 0.05)
    monkeypatch.chdir(tmp_path)

    def run(line, status=0):
        found = main(line.split())
        text = "".join(capsys.readouterr())
        assert found == status, text
        return text

    with suppress(asyncio.CancelledError), serving(testkit.ClusterApi(*MACHINES)) as url:
        monkeypatch.setenv("FLEETCTL_ENDPOINT", url)
        monkeypatch.setenv("FLEETCTL_REQUEST_TIMEOUT", "600")
        yield run


def test_an_instance_without_a_machine_holds_nothing_up(fleetctl, tmp_path):
    (tmp_path / "a@.service").write_text(OLD + ALONE)
    fleetctl("submit a@.service")
    fleetctl("start a@2 a@3 a@4")
    fleetctl("start --no-block a@1")
    (tmp_path / "a@.service").write_text(NEW + ALONE)
    assert "a@1.service has the new unit file, and goes on waiting" in fleetctl(
        "start --replace a@*"
    )
    for name in ("a@", "a@1", "a@2", "a@3", "a@4"):
        assert "/bin/new" in fleetctl(f"cat {name}.service")
    assert "a@1.service goes on waiting" in fleetctl("start --replace a@*")
    output = fleetctl("rolling-restart a@")
    assert "a@1.service runs on no machine" in output and output.count(" launched on ") == 3
    assert "None of these units runs" in fleetctl("rolling-restart a@1", 1)


def test_an_instance_that_had_failed_does_not_keep_the_update_from_the_others(
    fleetctl, tmp_path, monkeypatch
):
    monkeypatch.setattr(testkit, "FAILURE_MARKER", "never")
    acknowledge = testkit._acknowledge

    async def fail_the_first(registry, machine_id, lease, item):
        async with one_at_a_time:
            testkit.FAILURE_MARKER = "/bin/" if "a@1" in item.key else "never"
            await acknowledge(registry, machine_id, lease, item)

    one_at_a_time = asyncio.Lock()
    monkeypatch.setattr(testkit, "_acknowledge", fail_the_first)
    (tmp_path / "a@.service").write_text(OLD + ALONE)
    fleetctl("submit a@.service")
    fleetctl("start a@2 a@3")
    fleetctl("start a@1", 1)
    (tmp_path / "a@.service").write_text(NEW + ALONE)
    assert "it was down before" in fleetctl("start --replace a@*", 1)
    for name in ("a@", "a@1", "a@2", "a@3"):
        assert "/bin/new" in fleetctl(f"cat {name}.service")


def test_an_ordinary_update_only_says_where_the_unit_runs(fleetctl, tmp_path):
    for name in "xyz":
        (tmp_path / f"{name}.service").write_text(OLD)
    fleetctl("start x y z")
    (tmp_path / "x.service").write_text(NEW)
    (line,) = fleetctl("start --replace x").splitlines()
    assert line.startswith("Unit x.service launched on")


def test_metadata_is_set_and_removed(fleetctl, tmp_path):
    assert "has the metadata disk=ssd,role=db,zone=a" in fleetctl(
        "metadata set m1 role=db,disk=ssd"
    )
    (tmp_path / "db.service").write_text(f"{OLD}[X-Fleet]\nMachineMetadata=role=db\n")
    assert "10.0.0.1" in fleetctl("start db")
    assert "has no metadata key rack" in fleetctl("metadata remove 10.0.0.1 role rack", 1)
    output = fleetctl("metadata remove 1111 role zone")
    assert "has the metadata disk=ssd\n" in output and "db.service leaves this machine" in output
    assert "db.service stops before it starts elsewhere: no other machine fits" in output
    for wrong in ("m1", "m1 role", "m1 role=", "m1 a/b=c", "m1 a=b;c=d", "m1 a=b a=c"):
        fleetctl(f"metadata set {wrong}", 2)
    fleetctl("metadata remove m1 disk=ssd", 2)
    assert "does not exist" in fleetctl("metadata set m9 a=b", 1)


def test_a_change_of_metadata_names_the_units_that_it_interrupts(fleetctl, tmp_path):
    section = "[X-Fleet]\nMachineMetadata=role=web\n"
    for name, line in {"a": "Ports=80", "b@": "", "c": "CutOff=stop"}.items():
        (tmp_path / f"{name}.service").write_text(f"{OLD}{section}{line}\n")
    fleetctl("metadata set m1 role=web")
    fleetctl("start a b@1 b@2 c")
    fleetctl("metadata set m2 role=web")
    output = fleetctl("metadata set m1 role=db")
    assert output.count("leaves this machine") == 4 and output.count("stops before") == 1
    assert "c.service stops before it starts elsewhere: it must not run twice" in output


def test_a_program_is_told_that_its_replaced_unit_still_waits(fleetctl, tmp_path):
    far = "[X-Fleet]\nMachineMetadata=zone=b\n"
    (tmp_path / "far.service").write_text(OLD + far)
    fleetctl("start --no-block far")
    with pytest.raises(FleetError, match="goes on waiting"):
        Cluster().start("far.service", NEW + far, 600)


def break_on(monkeypatch, is_broken):
    """Make each copy fail for which `is_broken(key, unit file)` holds."""
    acknowledge, one_at_a_time = testkit._acknowledge, asyncio.Lock()
    monkeypatch.setattr(testkit, "FAILURE_MARKER", "never")

    async def fail(registry, machine_id, lease, item):
        async with one_at_a_time:
            unit = await registry.unit(item.key.rpartition("/")[2])
            testkit.FAILURE_MARKER = "/bin/" if is_broken(item.key, unit.contents) else "never"
            await acknowledge(registry, machine_id, lease, item)

    monkeypatch.setattr(testkit, "_acknowledge", fail)


def test_a_failure_of_a_later_instance_rolls_the_whole_template_back(
    fleetctl, tmp_path, monkeypatch
):
    break_on(monkeypatch, lambda key, text: "a@2" in key and "/bin/new" in text)
    (tmp_path / "a@.service").write_text(OLD)
    fleetctl("submit a@.service")
    fleetctl("start a@1 a@2 a@3")
    (tmp_path / "a@.service").write_text(NEW)
    output = fleetctl("start --replace a@*", 1)
    assert "a@1.service had been changed: rolled back" in output
    assert "a@2.service failed on" in output and "0 units were changed, 2 were skipped" in output
    for name in ("a@", "a@1", "a@2", "a@3"):
        assert "/bin/old" in fleetctl(f"cat {name}.service")
    assert "its latest update was rolled back" in fleetctl("explain a@1")


@pytest.mark.parametrize(
    ("marker", "what"),
    [(testkit.FAILURE_MARKER, "failed"), (testkit.CRASH_MARKER, "is in a restart loop")],
)
def test_a_failed_version_is_rolled_back(fleetctl, tmp_path, marker, what):
    (tmp_path / "a.service").write_text(OLD)
    fleetctl("start a")
    (tmp_path / "a.service").write_text(f"{NEW}ExecStartPre={marker}\n")
    output = fleetctl("start --replace a", 1)
    assert f"Unit a.service {what} on" in output and "hint: fleetctl journal a.service" in output
    assert "/bin/old" in fleetctl("cat a")


def test_an_update_is_rolled_back_without_its_client(fleetctl, tmp_path):
    (tmp_path / "a.service").write_text(OLD)
    fleetctl("start a")
    (tmp_path / "a.service").write_text(f"{NEW}ExecStartPre={testkit.FAILURE_MARKER}\n")
    fleetctl("start --replace --no-block a")
    while "was rolled back" not in fleetctl("explain a"):
        time.sleep(0.05)
    assert "/bin/old" in fleetctl("cat a")


@pytest.fixture
def hold(monkeypatch):
    """Keep the agents from acting until a second update is stated, or the client's `activate`."""
    acknowledge, state_update = testkit._acknowledge, goal_backend.GoalBackend.update
    activate, stated, gate = lifecycle.activate, [], threading.Event()
    gate.set()

    async def wait(*args):
        while not gate.is_set():
            await asyncio.sleep(0.01)
        await acknowledge(*args)

    async def count(*args):
        stated.append(await state_update(*args))
        if len(stated) == 2:
            gate.set()
        return stated[-1]

    def open_and_activate(client, units, outcomes, command, wait):
        if wait.block:
            gate.set()
        activate(client, units, outcomes, command, wait)

    monkeypatch.setattr(testkit, "_acknowledge", wait)
    monkeypatch.setattr(goal_backend.GoalBackend, "update", count)
    monkeypatch.setattr(lifecycle, "activate", open_and_activate)
    return gate.clear


def begin_update(fleetctl, arguments):
    fleetctl(f"start --replace --no-block {arguments}")
    while "now of" not in fleetctl(f"explain {arguments.split()[0]}"):
        time.sleep(0.01)


@pytest.mark.parametrize("is_good", [True, False])
def test_a_repeated_update_reports_how_it_has_ended(fleetctl, tmp_path, hold, is_good):
    (tmp_path / "a@.service").write_text(OLD)
    fleetctl("start a@1 a@2")
    new = NEW if is_good else f"{NEW}ExecStartPre={testkit.FAILURE_MARKER}\n"
    (tmp_path / "a@.service").write_text(new)
    hold()
    begin_update(fleetctl, "a@1 a@2")
    output = fleetctl("start --replace a@*", 0 if is_good else 1)
    assert "nothing to do" not in output and "WARNING" not in output
    assert is_good or "rolled back to the previous version of a@1.service" in output
    for name in ("a@1", "a@2"):
        assert ("/bin/new" in fleetctl(f"cat {name}")) == is_good


def test_a_program_that_repeats_an_update_learns_of_its_rollback(fleetctl, tmp_path, hold):
    bad = f"{NEW}ExecStartPre={testkit.FAILURE_MARKER}\n"
    Cluster().start("a.service", OLD, 600)
    (tmp_path / "a.service").write_text(bad)
    hold()
    begin_update(fleetctl, "a")
    with pytest.raises(FleetError, match="rolled back"):
        Cluster().start("a.service", bad, 600)


def test_going_back_to_the_old_file_overrules_an_update_that_has_not_reached_it(
    fleetctl, tmp_path, hold
):
    for text in (OLD, NEW):
        for name in "ab":
            (tmp_path / f"{name}.service").write_text(text)
        if text is OLD:
            fleetctl("start a b")
    hold()
    begin_update(fleetctl, "a b")
    (tmp_path / "b.service").write_text(OLD)
    fleetctl("start --replace b")
    while "in progress" in fleetctl("explain a"):
        time.sleep(0.01)
    assert "/bin/old" in fleetctl("cat b")


@pytest.mark.parametrize("recovers", [True, False])
def test_a_rolling_restart_begins_with_what_is_down(fleetctl, tmp_path, monkeypatch, recovers):
    broken = ["a@2"]
    break_on(monkeypatch, lambda key, text: any(name in key for name in broken))
    (tmp_path / "a@.service").write_text(OLD)
    fleetctl("start a@1")
    fleetctl("start a@2", 1)
    if recovers:
        broken.clear()
        lines = fleetctl("rolling-restart a@").splitlines()
        assert [line.split()[1] for line in lines] == ["a@2.service", "a@1.service"]
        return
    output = fleetctl("rolling-restart a@", 1)
    assert "a@1.service is the last healthy instance, and is not restarted" in output
    assert "WARNING: a@1.service is down while it restarts" in fleetctl("rolling-restart a@1")
    fleetctl("start a@3")
    assert "2 units were restarted, 0 were skipped" in fleetctl("rolling-restart a@", 1)


def test_updated_instances_end_on_different_machines(fleetctl, tmp_path):
    (tmp_path / "a@.service").write_text(OLD)
    fleetctl("start a@1 a@2 a@3")
    (tmp_path / "a@.service").write_text(NEW)
    fleetctl("start --replace a@*")
    assert len(set(fleetctl("list-units --fields=machine --no-legend").split())) == 3


def test_a_sick_machine_does_not_keep_a_global_update_from_the_others(
    fleetctl, tmp_path, monkeypatch
):
    break_on(monkeypatch, lambda key, text: MACHINES[0].id in key)
    (tmp_path / "all.service").write_text(f"{OLD}[X-Fleet]\nGlobal=true\n")
    fleetctl("start all", 1)
    while fleetctl("list-units").count("running") < 2:
        time.sleep(0.05)
    (tmp_path / "all.service").write_text(f"{NEW}[X-Fleet]\nGlobal=true\n")
    assert "it was down before, and keeps the new" in fleetctl("start --replace all", 1)
    assert len(set(fleetctl("list-units --fields=hash --no-legend").split())) == 1
    assert "/bin/new" in fleetctl("cat all")


def test_a_version_that_fits_nowhere_does_not_stop_the_old_one(fleetctl, tmp_path):
    (tmp_path / "a.service").write_text(OLD)
    fleetctl("start a")
    before = fleetctl("list-units --json")
    (tmp_path / "a.service").write_text(f"{NEW}[X-Fleet]\nMachineMetadata=zone=b\n")
    assert "fits no machine: 2 machines without zone=b: rolled" in fleetctl("start --replace a", 1)
    assert fleetctl("list-units --json") == before


@pytest.mark.parametrize(
    ("command", "method", "warning"),
    [
        ("start --replace db@1", "update", "is down while it is replaced"),
        ("start --replace --no-block db@1", "update", "is down while it is replaced"),
        ("drain 10.0.0.1", "drain", "stops before it starts elsewhere"),
        ("rebalance", "rebalance", "stops before it starts elsewhere"),
    ],
)
def test_an_interruption_is_announced_once_and_before_the_goal_is_stated(
    fleetctl, tmp_path, monkeypatch, command, method, warning
):
    alone, state_goal = "[X-Fleet]\nCutOff=stop\n", getattr(goal_backend.GoalBackend, method)

    async def noting(*args, **options):
        print("the goal is stated", file=sys.stderr)
        return await state_goal(*args, **options)

    (tmp_path / "db@.service").write_text(OLD + alone)
    fleetctl("cordon 10.0.0.2 10.0.0.3")
    fleetctl("start db@1 db@2" if method == "rebalance" else "start db@1")
    fleetctl("uncordon 10.0.0.2 10.0.0.3")
    (tmp_path / "db@.service").write_text(NEW + alone)
    monkeypatch.setattr(goal_backend.GoalBackend, method, noting)
    before, _, after = fleetctl(command).partition("the goal is stated")
    assert f"db@1.service {warning}: it must not run twice" in before
    assert after and "WARNING" not in after


@pytest.mark.parametrize("older", ["server", "leader"])
def test_an_older_cluster_refuses_what_it_cannot_do(fleetctl, tmp_path, monkeypatch, older):
    if older == "server":
        testkit.serve_only(monkeypatch, lambda path: "update" not in path and "preview" not in path)
    else:
        monkeypatch.setattr(leader, "MARKERS", ())
        monkeypatch.setattr(leader, "pursue", lambda cluster: ())
        monkeypatch.setattr(goal_backend, "TAKEOVER_S", 0.0)
    (tmp_path / "a.service").write_text(OLD)
    fleetctl("start a")
    if older == "leader":
        assert "hint: update the members" in fleetctl("drain 10.0.0.1", 1)
        assert "cordoned" not in fleetctl("list-machines --json")
    else:
        assert "moved to" in fleetctl("drain 10.0.0.1")
    (tmp_path / "a.service").write_text(f"{NEW}ExecStartPre={testkit.FAILURE_MARKER}\n")
    assert "hint: update the members" in fleetctl("start --replace a", 1)
    assert "/bin/old" in fleetctl("cat a")


@pytest.mark.parametrize(
    ("named", "is_good", "later"),
    [("a@1 a@2", True, "/bin/new"), ("a@1", True, "/bin/old"), ("a@1 a@2", False, "/bin/old")],
    ids=["all", "a canary", "rolled back"],
)
def test_a_template_follows_an_update_of_all_its_instances(
    fleetctl, tmp_path, named, is_good, later
):
    template = tmp_path / "a@.service"
    template.write_text(OLD)
    fleetctl("submit a@.service")
    fleetctl("start a@1 a@2")
    template.write_text(NEW if is_good else f"{NEW}ExecStartPre={testkit.FAILURE_MARKER}\n")
    fleetctl(f"start --replace {named}", 0 if is_good else 1)
    template.unlink()
    fleetctl("start a@3")
    assert later in fleetctl("cat a@3")


def test_a_first_instance_replaces_its_template(fleetctl, tmp_path):
    for text, command in ((OLD, "submit a@.service"), (NEW, "start --replace a@1")):
        (tmp_path / "a@.service").write_text(text)
        fleetctl(command)
    assert "/bin/new" in fleetctl("cat a@.service") and "/bin/new" in fleetctl("cat a@1")


def test_nothing_to_do_is_said_only_if_nothing_is_started(fleetctl, tmp_path):
    (tmp_path / "a.service").write_text(OLD)
    (tmp_path / "dead.service").write_text(f"{OLD}ExecStartPre={testkit.FAILURE_MARKER}\n")
    fleetctl("start a dead", 1)
    assert "nothing to do" in fleetctl("start --replace a")
    fleetctl("stop a")
    for name, status in (("a", 0), ("dead", 1)):
        output = fleetctl(f"start --replace {name}", status)
        assert f"Found same Unit({name}.service) in Registry\n" in output


def test_a_drain_does_not_warn_of_data_that_a_unit_can_take_along(fleetctl, tmp_path):
    (tmp_path / "a.service").write_text(f"{OLD}[X-Fleet]\nCutOff=stop\n")
    output = fleetctl(f"drain {fleetctl('start a').split()[-1]}")
    assert "a.service stops before it starts elsewhere" in output and "its data" not in output


def test_a_machine_that_goes_down_is_not_called_drained(fleetctl, tmp_path, monkeypatch):
    (tmp_path / "a.service").write_text(OLD)
    label, acknowledge = fleetctl("start a").split()[-1], testkit._acknowledge

    async def die(registry, machine_id, lease, item):
        if label.startswith(machine_id[:8]):
            await registry.store.revoke(lease)
        else:
            await acknowledge(registry, machine_id, lease, item)

    monkeypatch.setattr(testkit, "_acknowledge", die)
    output = fleetctl(f"drain {label}", 1)
    assert "has gone down, so its units may still run there" in output
    assert "drained" not in output and "stays on" not in output


def test_instances_are_updated_in_batches(fleetctl, tmp_path, hold):
    (tmp_path / "a@.service").write_text(OLD)
    fleetctl("start a@1 a@2 a@3")
    (tmp_path / "a@.service").write_text(NEW)
    assert "from 1 to 50" in fleetctl("start --replace --parallel 0 a@*", 1)
    fleetctl("start --parallel 2 a@*", 2)
    hold()
    begin_update(fleetctl, "a@1 a@2 a@3 --parallel 2")
    assert "now of a@1.service, a@2.service\n" in fleetctl("explain a@1")


def test_a_sick_machine_is_not_held_against_a_version(fleetctl, tmp_path, monkeypatch):
    (tmp_path / "a.service").write_text(OLD)
    fleetctl("start a")
    break_on(monkeypatch, lambda key, text: MACHINES[1].id in key)
    (tmp_path / "a.service").write_text(NEW)
    assert "10.0.0.3" in fleetctl("start --replace a")


@pytest.mark.parametrize("command", ["drain 10.0.0.1", "metadata set m1 zone=b", "rebalance"])
@pytest.mark.parametrize("cut_off", ["keep", "stop"])
@pytest.mark.parametrize("sick", [(1,), (1, 2)])
def test_a_move_ends_on_a_good_machine_or_fails(
    fleetctl, tmp_path, monkeypatch, command, cut_off, sick
):
    text = f"{OLD}[X-Fleet]\nCutOff={cut_off}\nMachineMetadata=zone=a\n"
    (tmp_path / "db@.service").write_text(text)
    fleetctl("cordon 10.0.0.2 10.0.0.3")
    fleetctl("start db@1 db@2" if command == "rebalance" else "start db@1")
    fleetctl("uncordon 10.0.0.2 10.0.0.3")
    break_on(monkeypatch, lambda key, text: any(MACHINES[n].id in key for n in sick))
    output = fleetctl(command, 1 if 2 in sick else 0)
    assert ("failed on" if 2 in sick else "db@1.service moved to 33333333") in output
    wanted = f"10.0.0.{1 if 2 in sick else 3}"
    while not re.search(rf"db@1.*{wanted}\s+active", fleetctl("list-units")):
        time.sleep(0.05)


def test_a_container_with_a_volume_stays_with_it(fleetctl):
    assert "10.0.0.1" in fleetctl("run --image db --volume /srv/db:/data --metadata zone=a")
    assert "stays with its data" in fleetctl("drain 10.0.0.1")
    fleetctl("uncordon 10.0.0.1")
    assert "stays with its data" in fleetctl("metadata set m1 zone=b")
    fleetctl("destroy db")
    fleetctl("run --image web")  # Now other machines have fewer units.
    assert "10.0.0.1" in fleetctl("run --image db:2 --volume /data")
    assert "--volume=fleet-db-data:/data" in fleetctl("cat db")
    assert "moves without its data" in fleetctl("drain --force 10.0.0.1")
