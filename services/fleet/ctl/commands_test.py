"""Transcript tests of `fleetctl` commands against an in-memory cluster."""

import json
import os
import subprocess
import sys
from dataclasses import replace

import pytest

from services.fleet.api.handler import Api
from services.fleet.api.inprocess import serving
from services.fleet.api.memory_backend import MemoryBackend
from services.fleet.api.testkit import serve_only
from services.fleet.client import waiting
from services.fleet.ctl.program import main
from services.fleet.ctl.testkit import check_transcript, programs
from services.fleet.model import FleetMachine, Resources
from services.lib.systemd import machine_id

ONE = "113f16a7" + "1" * 24
TWO = "d16f9669" + "2" * 24
MACHINES = (
    FleetMachine(ONE, "172.17.8.103", {"region": "eu", "disk": "ssd"}, Resources(4, 8 << 30)),
    FleetMachine(TWO, "10.0.33.214"),
)
HELLO = """\
# Says hello.
[Unit]
Description=Hello World

[Service]
ExecStart=/bin/bash -c "while true; do echo \\"Hello, world\\"; sleep 1; done"
"""
UNITS = {
    "hello.service": HELLO,
    "web@.service": "[Service]\nExecStart=/bin/web %i\n[X-Fleet]\nConflicts=%p@*.service\n",
    "all.service": "[Service]\nExecStart=/bin/all\n[X-Fleet]\nGlobal=true\nMemory=1G\n",
    "far.service": "[Service]\nExecStart=/bin/far\n[X-Fleet]\nMachineMetadata=region=mars\n",
    "bad.service": "[Service]\nExecStart=/bin/bad\n[X-Fleet]\nMemory=lots\n",
    "odd.service": "[Service]\nExecStart=/bin/odd\n[X-Fleet]\nGlobl=true\n",
}


@pytest.fixture
def cluster():
    return MemoryBackend(MACHINES)


@pytest.fixture
def transcript(cluster, tmp_path, monkeypatch, capfd):
    """Return a function that checks a transcript, in a directory that contains `UNITS`."""
    for name, text in UNITS.items():
        (tmp_path / name).write_text(text)
    (tmp_path / "bin").mkdir()
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("PATH", f"{tmp_path}/bin:{os.environ['PATH']}")
    monkeypatch.setattr(machine_id, "PATH", tmp_path / "machine-id")
    monkeypatch.setattr(waiting, "MIN_HEALTHY_S", 0.0)
    with serving(Api(cluster)) as url:
        monkeypatch.setenv("FLEETCTL_ENDPOINT", url)
        yield lambda script: check_transcript(script, capfd.readouterr)


def test_lists_as_json(transcript, capfd):
    assert main(["list-machines", "--json"]) == 0
    assert [row["id"] for row in json.loads(capfd.readouterr().out)] == [ONE, TWO]


def test_unit_lifecycle(transcript):
    transcript("""
        $ fleetctl submit hello.service
        Unit hello.service inactive
        $ fleetctl submit hello
        $ fleetctl list-units
        UNIT	MACHINE	ACTIVE	SUB
        $ fleetctl list-unit-files
        UNIT		HASH	DSTATE		STATE		TARGET
        hello.service	e55c0ae	inactive	inactive	-
        $ fleetctl load hello
        Unit hello.service loaded on 113f16a7.../172.17.8.103
        $ fleetctl start hello
        Unit hello.service launched on 113f16a7.../172.17.8.103
        $ fleetctl start hello
        $ fleetctl list-units
        UNIT		MACHINE				ACTIVE	SUB
        hello.service	113f16a7.../172.17.8.103	active	running
        $ fleetctl cat hello
        [Unit]
        Description=Hello World

        [Service]
        ExecStart=/bin/bash -c "while true; do echo \\"Hello, world\\"; sleep 1; done"
        $ fleetctl restart hello
        Unit hello.service launched on 113f16a7.../172.17.8.103
        $ fleetctl stop hello
        ! Successfully stopped units [hello.service].
        Unit hello.service loaded on 113f16a7.../172.17.8.103
        $ fleetctl stop hello
        ! Successfully stopped units [].
        $ fleetctl unload hello
        ! Successfully unloaded units [hello.service].
        Unit hello.service inactive
        $ fleetctl stop hello
        ! Unable to stop unit hello.service in state inactive
        [1]
        $ fleetctl restart hello
        ! Unable to restart unit hello.service in state inactive
        [1]
        $ fleetctl destr hello
        Destroyed hello.service
        $ fleetctl destroy hello
        ! Units not found in registry
    """)


def test_missing_arguments(transcript):
    transcript("""
        $ fleetctl start
        ! No units given
        $ fleetctl stop
        ! No units given
        $ fleetctl destroy
        ! No units given
        $ fleetctl stop 'foo@*'
        ! Units not found in registry
        $ fleetctl cat
        ! One unit file must be provided
        [1]
        $ fleetctl status
        $ fleetctl verify hello
        ! WARNING: The signed/verified units feature is DEPRECATED and cannot be used.
        [2]
    """)


def test_invalid_input(transcript):
    transcript("""
        $ fleetctl list-units --bogus
        ! Error: flag provided but not defined: -bogus
        ! Run 'fleetctl help' for usage.
        [2]
        $ fleetctl strat hello
        ! Error: unknown command "strat" for "fleetctl"
        !
        ! Did you mean this?
        ! 	start
        !
        ! Run 'fleetctl help' for usage.
        [2]
        $ fleetctl list-units --fields=unit,colour
        ! Invalid key in output format: "colour"
        ! hint: valid fields are unit,machine,active,sub,load,hash,cause
        [1]
        $ fleetctl list-machines --fields=
        ! Must define output format
        ! hint: valid fields are machine,ip,metadata,hostname,status
        [1]
        $ fleetctl start --block-attempts=few hello
        ! Error: invalid value "few" for flag -block-attempts: expected a whole number
        ! Run 'fleetctl help' for usage.
        [2]
        $ fleetctl start hello missing
        ! unable to find Unit(missing.service) in Registry or on filesystem
        [1]
        $ fleetctl start hello bad.service
        ! bad.service:4: Memory=lots in [X-Fleet] is invalid
        ! hint: expected a size such as 512M or 2G
        [1]
        $ fleetctl submit 'we b'
        ! we b.service: invalid character ' ' in unit name
        ! hint: use only letters, digits and : - _ . \\ @
        [1]
        $ fleetctl start ''
        ! '': unit name cannot be empty
        ! hint: use a name such as web.service
        [1]
        $ fleetctl start web@
        ! cannot activate template "web@.service"
        ! hint: fleetctl start web@1.service
        [1]
        $ fleetctl list-unit-files --no-legend
    """)


def test_unknown_x_fleet_key_causes_a_warning(transcript):
    transcript("""
        $ fleetctl submit odd.service
        ! WARNING: Unit odd.service: unrecognized requirement in [X-Fleet] section: "Globl" (did you mean Global?)
        Unit odd.service inactive
    """)  # noqa: E501


def test_unit_for_the_v2_api_causes_a_warning(transcript, tmp_path):
    (tmp_path / "old.service").write_text("[Service]\nExecStart=etcdctl watch --forever /a\n")
    transcript("""
        $ fleetctl submit old.service
        ! WARNING: Unit old.service: it was written for etcd's v2 API, but the default for `etcdctl watch` is v3: add Environment=ETCDCTL_API=2 to [Service]
        Unit old.service inactive
    """)  # noqa: E501


def test_list_fields_and_abbreviation(transcript):
    transcript(f"""
        $ fleetctl start --no-block hello all
        Unit hello.service inactive
        Unit all.service inactive
        Triggered global unit all.service start
        Triggered unit hello.service start
        $ fleetctl list-machines
        MACHINE		IP		METADATA
        113f16a7...	172.17.8.103	disk=ssd,region=eu
        d16f9669...	10.0.33.214	-
        $ fleetctl list-machines -l --no-legend --fields machine
        {ONE}
        {TWO}
        $ fleetctl list-units --fields=UNIT,machine,hash,load -full=false
        UNIT		MACHINE				HASH	LOAD
        all.service	113f16a7.../172.17.8.103	c0756f3	loaded
        all.service	d16f9669.../10.0.33.214		c0756f3	loaded
        hello.service	113f16a7.../172.17.8.103	e55c0ae	loaded
        $ fleetctl list-unit-files --fields unit,state,target,global,desc
        UNIT		STATE		TARGET				GLOBAL	DESC
        all.service	-		global				true	-
        hello.service	launched	113f16a7.../172.17.8.103	false	Hello World
        $ fleetctl list-unit-files --fields unit,tmachine --no-legend
        ! WARNING: The "tmachine" field is deprecated. Use "target" instead
        all.service	global
        hello.service	113f16a7.../172.17.8.103
    """)


def test_templates_and_patterns(transcript):
    transcript("""
        $ fleetctl start web@1 web@2
        Unit web@1.service inactive
        Unit web@2.service inactive
        Unit web@1.service launched on 113f16a7.../172.17.8.103
        Unit web@2.service launched on d16f9669.../10.0.33.214
        $ fleetctl rolling-restart web@
        Unit web@1.service launched on 113f16a7.../172.17.8.103
        Unit web@2.service launched on d16f9669.../10.0.33.214
        $ fleetctl stop 'web@*'
        ! Successfully stopped units [web@1.service web@2.service].
        Unit web@1.service loaded on 113f16a7.../172.17.8.103
        Unit web@2.service loaded on d16f9669.../10.0.33.214
    """)


def test_changed_unit_is_replaced_only_with_the_flag(transcript, tmp_path):
    transcript("""
        $ fleetctl start hello.service
        Unit hello.service inactive
        Unit hello.service launched on 113f16a7.../172.17.8.103
        $ fleetctl start --replace hello.service
        Found same Unit(hello.service) in Registry, nothing to do
    """)
    (tmp_path / "hello.service").write_text("[Service]\nExecStart=/bin/new\n")
    transcript("""
        $ fleetctl start hello.service
        ! WARNING: Unit hello.service in registry differs from local unit file hello.service. Add --replace to override.
        $ fleetctl submit --replace hello.service
        ! Warning: can not replace Unit(hello.service) in state 'launched', use the appropriate command
        $ fleetctl start --replace hello.service
        Unit hello.service launched on 113f16a7.../172.17.8.103
        $ fleetctl cat hello.service
        [Service]
        ExecStart=/bin/new
    """)  # noqa: E501


def test_replacing_instances_also_replaces_their_template(transcript, tmp_path):
    transcript("""
        $ fleetctl submit web@.service
        Unit web@.service inactive
        $ fleetctl start web@1
        Unit web@1.service inactive
        Unit web@1.service launched on 113f16a7.../172.17.8.103
    """)
    (tmp_path / "web@.service").write_text("[Service]\nExecStart=/bin/new %i\n")
    transcript("""
        $ fleetctl start --replace 'web@*'
        Unit web@1.service launched on 113f16a7.../172.17.8.103
        Unit web@.service inactive
        $ fleetctl cat web@.service
        [Service]
        ExecStart=/bin/new %i
        $ fleetctl stop 'web@*'
        ! Successfully stopped units [web@1.service].
        Unit web@1.service loaded on 113f16a7.../172.17.8.103
    """)


def test_a_glob_matches_units_of_every_type(transcript, tmp_path):
    (tmp_path / "hello.timer").write_text("[Timer]\nOnCalendar=daily\n")
    transcript("""
        $ fleetctl submit hello.service hello.timer web@.service
        Unit hello.service inactive
        Unit hello.timer inactive
        Unit web@.service inactive
        $ fleetctl destroy '*'
        Destroyed hello.service
        Destroyed hello.timer
        Destroyed web@.service
    """)


def test_start_of_a_global_unit_is_checked(transcript, cluster, tmp_path, monkeypatch):
    monkeypatch.setattr(waiting, "ATTEMPT_S", 0.05)
    (tmp_path / "none.service").write_text(UNITS["far.service"] + "Global=true\n")
    cluster.outcome = lambda unit: ("failed", "failed")
    transcript("""
        $ fleetctl start all
        ! Unit all.service failed on 113f16a7.../172.17.8.103
        ! hint: fleetctl journal all.service
        Unit all.service inactive
        Triggered global unit all.service start
        [1]
        $ fleetctl start none
        ! Unit none.service fits no machine
        ! hint: fleetctl explain none.service
        Unit none.service inactive
        Triggered global unit none.service start
        [1]
    """)


def test_drain_names_what_stays_and_what_leaves_its_data(transcript, tmp_path):
    unit = "[Service]\nExecStart=/bin/x\n[X-Fleet]\n"
    (tmp_path / "db.service").write_text(f"{unit}SingleWriter=true\n")
    (tmp_path / "ssd.service").write_text(f"{unit}MachineMetadata=disk=ssd\n")
    transcript("""
        $ fleetctl start --no-block db ssd
        Unit db.service inactive
        Unit ssd.service inactive
        Triggered unit db.service start
        Triggered unit ssd.service start
        $ fleetctl drain 113f
        ! Unit db.service stays on 113f16a7.../172.17.8.103: db.service stays with its data
        ! Unit ssd.service stays on 113f16a7.../172.17.8.103: no other machine fits ssd.service
        ! Machine 113f16a7.../172.17.8.103 is cordoned, but not drained
        ! hint: remove the causes above and try again, or pass --force --keep-single-writers to stop the units without data; --force alone also starts the others elsewhere, without their data
        [1]
        $ fleetctl drain --force --keep-single-writers 113f
        ! Unit db.service stays on 113f16a7.../172.17.8.103: db.service stays with its data
        Unit ssd.service is stopped, and waits for a machine
        Machine 113f16a7.../172.17.8.103 drained and cordoned; only global units and units with local data remain
        $ fleetctl unload ssd
        ! Successfully unloaded units [ssd.service].
        Unit ssd.service inactive
        $ fleetctl drain 113f
        ! Unit db.service stays on 113f16a7.../172.17.8.103: db.service stays with its data
        Machine 113f16a7.../172.17.8.103 drained and cordoned; only global units and units with local data remain
        $ fleetctl drain --force 113f
        ! WARNING: db.service moves without its data, which stays on 113f16a7.../172.17.8.103
        Unit db.service moved to d16f9669.../10.0.33.214
        Machine 113f16a7.../172.17.8.103 drained and cordoned; only global units remain
        $ fleetctl list-machines
        MACHINE		IP		METADATA		STATUS
        113f16a7...	172.17.8.103	disk=ssd,region=eu	cordoned
        d16f9669...	10.0.33.214	-			-
    """)  # noqa: E501


def test_kept_units_are_named(transcript, cluster):
    cluster._machines[TWO] = replace(MACHINES[1], kept=("db.service",), disk_full=True)
    transcript("""
        $ fleetctl stop db
        ! Unit db.service is kept by machine d16f9669, because the registry is new or was restored
        ! hint: fleetctl recover
        [1]
        $ fleetctl top
        MACHINE				UNITS	FAILED	CPU	MEMORY	DISK	SCHEDULABLE
        113f16a7.../172.17.8.103	0	0	0/4	0/8G	0	yes
        d16f9669.../10.0.33.214		0	0	0	0	full	last resort
        $ fleetctl recover --keep db
        Unit db.service on d16f9669.../10.0.33.214 is in the registry again
        $ fleetctl recover
        No machine keeps any units against the registry
    """)


def test_output_of_a_machine_without_a_known_address(transcript, cluster):
    cluster._machines[ONE] = replace(MACHINES[0], address="")
    cluster._machines[TWO] = replace(MACHINES[1], address="")
    transcript("""
        $ fleetctl start --no-block hello all
        Unit hello.service inactive
        Unit all.service inactive
        Triggered global unit all.service start
        Triggered unit hello.service start
        $ fleetctl journal all
        -- 113f16a7... --
        all.service is simulated and has no journal.
        -- d16f9669... --
        all.service is simulated and has no journal.
    """)
    del cluster._machines[ONE]
    transcript(f"""
        $ fleetctl status hello
        ! Error getting machine IP: {ONE} is not in the cluster
        [1]
    """)


def test_etcd_is_not_blamed_if_the_server_is_not_reached(transcript):
    transcript("""
        $ fleetctl --endpoint unix:///absent list-machines
        ! Error retrieving list of active machines from fleet API (cannot connect to /absent: No such file or directory)
        ! hint: check `systemctl status fleet`, or pass --endpoint or --tunnel
        [1]
    """)  # noqa: E501


def test_units_start_in_dependency_order(transcript, tmp_path):
    (tmp_path / "app.service").write_text(
        "[Unit]\nAfter=hello.service\n[Service]\nExecStart=/app\n"
    )
    transcript("""
        $ fleetctl start --no-block app.service hello.service
        Unit app.service inactive
        Unit hello.service inactive
        Triggered unit hello.service start
        Triggered unit app.service start
    """)


OUTCOMES = {
    "runs": ("active", "running", ""),
    "exited successfully": ("inactive", "dead", ""),
    "failed": (
        "failed",
        "failed",
        "! Unit hello.service failed on 113f16a7.../172.17.8.103\n"
        "! hint: fleetctl journal hello.service\n",
    ),
    "is slow": (
        "activating",
        "start",
        "! Error waiting for units: timed out waiting for unit hello.service "
        "to report active state\n",
    ),
}


@pytest.mark.parametrize(("active", "sub", "stderr"), OUTCOMES.values(), ids=OUTCOMES)
def test_start_reports_the_outcome(transcript, cluster, active, sub, stderr):
    cluster.outcome = lambda unit: (active, sub)
    transcript(
        "$ fleetctl start --block-attempts=1 hello.service\n"
        f"{stderr}Unit hello.service inactive\n"
        "Unit hello.service launched on 113f16a7.../172.17.8.103\n" + ("[1]" if stderr else "")
    )


def test_a_failed_unit_is_started_again(transcript, cluster):
    transcript("""
        $ fleetctl start --no-block hello
        Unit hello.service inactive
        Triggered unit hello.service start
    """)
    cluster.outcome = lambda unit: ("failed", "failed")
    transcript("""
        $ fleetctl restart hello
        ! Unit hello.service failed on 113f16a7.../172.17.8.103
        ! hint: fleetctl journal hello.service
        [1]
    """)
    cluster.outcome = lambda unit: ("active", "running")
    transcript("$ fleetctl start hello\nUnit hello.service launched on 113f16a7.../172.17.8.103")


def test_unschedulable_unit_is_explained(transcript):
    transcript("""
        $ fleetctl start --block-attempts=1 far.service
        ! far.service: 2 machines: region is not mars
        ! Error waiting for units: timed out waiting for unit far.service to report state launched
        Unit far.service inactive
        [1]
        $ fleetctl explain far
        far.service: 2 machines: region is not mars
        $ fleetctl unload far
        ! Successfully unloaded units [far.service].
        Unit far.service inactive
        $ fleetctl explain far
        far.service: its desired state is inactive
    """)


def test_machine_maintenance(transcript):
    transcript("""
        $ fleetctl start hello.service
        Unit hello.service inactive
        Unit hello.service launched on 113f16a7.../172.17.8.103
        $ fleetctl drain 113f16a7.../172.17.8.103
        Unit hello.service moved to d16f9669.../10.0.33.214
        Machine 113f16a7.../172.17.8.103 drained and cordoned; only global units remain
        $ fleetctl load web@1
        Unit web@1.service inactive
        Unit web@1.service loaded on d16f9669.../10.0.33.214
        $ fleetctl rebalance
        Nothing to move
        $ fleetctl uncordon 172.17.8.103
        Machine 113f16a7.../172.17.8.103 uncordoned
        $ fleetctl rebalance
        Unit hello.service is moving off d16f9669.../10.0.33.214: other machines have fewer units
        Unit hello.service moved to 113f16a7.../172.17.8.103
        $ fleetctl start --no-block all
        Unit all.service inactive
        Triggered global unit all.service start
        $ fleetctl cordon d1
        Machine d16f9669.../10.0.33.214 cordoned
        $ fleetctl top
        MACHINE				UNITS	FAILED	CPU	MEMORY	DISK	SCHEDULABLE
        113f16a7.../172.17.8.103	2	0	0/4	1G/8G	0	yes
        d16f9669.../10.0.33.214		2	0	0	1G	0	no
        $ fleetctl cordon nowhere
        ! Unable to proceed: machine does not exist or is down: nowhere
        ! hint: fleetctl list-machines --full
        [1]
    """)


def test_run_container(transcript):
    transcript("""
        $ fleetctl run --image nginx -p 8080:80 --memory 64M --metadata region=eu
        Unit nginx.service launched on 113f16a7.../172.17.8.103
        $ fleetctl run --image nginx
        ! Unit nginx.service already exists
        ! hint: choose another name with --name, or destroy the unit: fleetctl destroy nginx.service
        [1]
        $ fleetctl run --image 'bad image'
        ! 'bad image' is not a valid image name
        ! hint: fleetctl run --image IMAGE [-- COMMAND]
        [1]
        $ fleetctl run --image nginx --publish http
        ! --publish=http has no valid host port
        ! hint: use a value such as 8080:80
        [1]
        $ fleetctl run --image quay.io/x/app:1 --dry-run --volume '/a b:/c:ro' -- serve --all '100%'
        [Unit]
        Description=Container quay.io/x/app:1
        Wants=network-online.target
        After=network-online.target

        [Service]
        Type=notify
        NotifyAccess=all
        Delegate=yes
        KillMode=mixed
        TasksMax=2048
        Restart=always
        TimeoutStartSec=15min
        ExecStart=/usr/bin/podman run --name=%N --rm --replace --sdnotify=conmon --cgroups=split --pids-limit=0 --detach "--volume=/a b:/c:ro" quay.io/x/app:1 serve --all "100%%"
        ExecStop=/usr/bin/podman stop --ignore --time=10 %N
        ExecStopPost=/usr/bin/podman rm --force --ignore %N
    """)  # noqa: E501


SSH = "-l core -p 22 -o ConnectTimeout=10 -o StrictHostKeyChecking=ask -o UserKnownHostsFile="
SILENT = SSH.replace("=10", "=3 -o BatchMode=yes -o LogLevel=QUIET")


def test_machines_by_ssh(transcript, tmp_path):
    systemctl = "#!/bin/sh\necho systemctl $*\ncase $* in *web*) exit 3; esac\n"
    journalctl = "#!/bin/sh\necho journalctl $*\n"
    log = programs(
        tmp_path / "bin", systemctl=systemctl, journalctl=journalctl, sudo="#!/bin/sh\n$*\n"
    )
    (tmp_path / "machine-id").write_text(f"{TWO}\n")
    transcript("""
        $ fleetctl start --no-block hello.service web@1
        Unit hello.service inactive
        Unit web@1.service inactive
        Triggered unit hello.service start
        Triggered unit web@1.service start
        $ fleetctl status hello
        systemctl status -l hello.service
        $ fleetctl status hello web@1 hello
        systemctl status -l hello.service

        systemctl status -l web@1.service
        [3]
        $ fleetctl journal -f --lines=3 --sudo hello
        journalctl --unit hello.service --no-pager -n 3 --output short -f
        $ fleetctl journal --lines 3 all
        ! Unit all.service does not exist.
        [1]
        $ fleetctl ssh hello echo -n foo; exit 4
        foo
        [4]
        $ fleetctl ssh -A d16f
        a shell
        $ fleetctl ssh --machine d16f -- ls -d /
        /
        $ fleetctl ssh nobody
        ! Unable to proceed: could not find matching unit or machine
        ! hint: check `fleetctl list-machines` and `fleetctl list-units`
        [1]
    """)
    known = f'"{tmp_path}/.fleetctl/known_hosts"'
    assert log.read_text().splitlines() == [
        f"{SILENT}{known} -n -- 172.17.8.103 systemctl status -l hello.service",
        f"{SILENT}{known} -n -- 172.17.8.103 systemctl status -l hello.service",
        f"{SILENT}{known} -n -- 172.17.8.103 "
        "sudo journalctl --unit hello.service --no-pager -n 3 --output short -f",
        f"{SSH}{known} -- 172.17.8.103 echo -n foo; exit 4",
        f"{SSH}{known} -A -- 10.0.33.214",
        f"{SSH}{known} -- 10.0.33.214 ls -d /",
    ]


def test_falls_back_to_the_api_if_ssh_fails(transcript, tmp_path):
    programs(tmp_path / "bin", ssh="#!/bin/sh\nexit 255\n")
    transcript("""
        $ fleetctl start --no-block hello all
        Unit hello.service inactive
        Unit all.service inactive
        Triggered global unit all.service start
        Triggered unit hello.service start
        $ fleetctl status hello
        hello.service
             Loaded: loaded
             Active: active (running)
        $ fleetctl status --no-block all.service
        all.service
             Loaded: loaded
             Active: active (running)

        all.service
             Loaded: loaded
             Active: active (running)
        $ fleetctl journal --lines 3 --output cat --sudo hello
        hello.service is simulated and has no journal.
        $ fleetctl load web@1
        Unit web@1.service inactive
        Unit web@1.service loaded on d16f9669.../10.0.33.214
        $ fleetctl status web@1
        web@1.service
             Loaded: loaded
             Active: inactive (dead)
        [3]
        $ fleetctl ssh hello true
        [255]
    """)


def test_falls_back_to_interactive_ssh_if_the_api_fails(transcript, tmp_path, monkeypatch):
    """A fleet 1.0 server has no routes for the status and the journal."""
    serve_only(monkeypatch, lambda path: not path.endswith(("status", "journal")))
    prompting_ssh = "#!/bin/sh\ncase $* in *BatchMode*) exit 255; esac\necho asked, and let in\n"
    programs(tmp_path / "bin", ssh=prompting_ssh)
    transcript("""
        $ fleetctl start --no-block hello
        Unit hello.service inactive
        Triggered unit hello.service start
        $ fleetctl status hello
        asked, and let in
        $ fleetctl journal hello
        asked, and let in
    """)


@pytest.fixture
def program(tmp_path):
    """Return an executable `fleetctl` that ssh can run as SSH_ASKPASS."""
    file = tmp_path / "bin/fleetctl"
    file.write_text(
        f"#!{sys.executable}\nimport sys\nsys.path[:] = {sys.path!r}\n"
        "from services.fleet.ctl.program import main\nsys.exit(main())\n"
    )
    file.chmod(0o755)
    return file


def test_prompts_for_the_host_key_of_a_tunnel(transcript, tmp_path, program):
    """The stdin of a tunnel's ssh is the API connection, so the reply must come from elsewhere."""
    prompting_ssh = '#!/bin/sh\n[ "$($SSH_ASKPASS "Continue (yes/no)? ")" = yes ] || exit 255\n'
    forward = 'unset FLEETCTL_ASKED\nwhile [ "$1" != -- ]; do shift; done\nshift 2\n"$@"\n'
    programs(tmp_path / "bin", ssh=prompting_ssh + forward)
    argv = [program, "--tunnel=10.0.0.1", "list-machines", "--fields=ip", "--no-legend"]
    for reply, status, stdout in (("yes", 0, "172.17.8.103\n10.0.33.214\n"), ("", 1, "")):
        done = subprocess.run(argv, input=reply, capture_output=True, text=True)
        assert (done.returncode, done.stdout) == (status, stdout)
        assert done.stderr.startswith("Continue (yes/no)? ")


@pytest.mark.costly
def test_prompts_for_the_host_key_of_a_machine(transcript, tmp_path, program):
    prompting_ssh = '#!/bin/sh\necho "it said $($SSH_ASKPASS "Continue (yes/no)? ")"\ncat\n'
    programs(tmp_path / "bin", ssh=prompting_ssh)
    for reply, received in (("yes", "yes"), ("Y", "yes"), ("", "no")):
        done = subprocess.run(
            [program, "ssh", "113f"],
            input=f"{reply}\nthe rest\n",
            capture_output=True,
            text=True,
        )
        assert done.stderr == "Continue (yes/no)? "
        assert done.stdout == f"it said {received}\nthe rest\n"


def test_tunnel(transcript, tmp_path, monkeypatch):
    log = programs(tmp_path / "bin")
    monkeypatch.setenv("PYTHONPATH", os.pathsep.join(filter(None, sys.path)))
    monkeypatch.setenv("FLEETCTL_TUNNEL", "bastion:2222")
    monkeypatch.setenv("FLEETCTL_STRICT_HOST_KEY_CHECKING", "false")
    transcript("""
        $ fleetctl --request-timeout=30 list-machines --fields=ip --no-legend
        172.17.8.103
        10.0.33.214
        $ fleetctl --request-timeout=30 ssh 113f echo there
        there
    """)
    first, second, third = log.read_text().splitlines()
    assert first == second
    assert "-p 2222" in first and "StrictHostKeyChecking=no" in first
    assert " -- bastion fleetctl fd-forward /" in first
    assert "ProxyCommand=ssh -l core -p 2222" in third and "-W '[%h]:%p' -- bastion" in third


def test_ambiguous_ssh_target(transcript, cluster):
    cluster._machines["abc.service" + "0" * 21] = replace(MACHINES[0], id="abc" + "0" * 29)
    transcript("""
        $ fleetctl run --image abc --no-block
        Triggered unit abc.service start
        $ fleetctl ssh abc
        ! Unable to proceed: ambiguous argument, both machine and unit found for `abc`.
        ! Please use flag `--machine` or `--unit` to refine the search
        [1]
    """)
