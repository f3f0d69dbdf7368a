"""A used machine, whose owner has written no check, is offered two good and two bad releases."""

import os
import shlex
import time
from dataclasses import replace

import pytest

from tests.containers import stock_images
from tests.containers.stock_images import DATA, POSTGRES
from tests.harness.releases.keys import root_to_install, signing_keys, trusted_root
from tests.harness.releases.repository import publish
from tests.harness.releases.serving import serve_repository
from tests.harness.scenario import machines as trial
from tests.harness.scenario.machines import UpdateSetup
from tests.harness.scenario.shell import SHELL_IMAGE, denials, output, retry, succeed
from tests.harness.scenario.waiting import wait_until
from tests.plugins.machines import CPUS
from tests.updates.testkit_workloads import SLOW_STOP
from tools.vm.spec import HostServer

pytestmark = pytest.mark.time_limit(3 * 3600)

COMPOSE = f"""
services:
  db:
    image: {POSTGRES}
    restart: always
    stop_grace_period: 2m
    volumes: ["rows:{DATA}"]
    healthcheck: {{test: pg_isready -h 127.0.0.1, interval: 15s, start_period: 5m}}
volumes: {{rows: {{}}}}
"""
SERVICE = """[Unit]
Wants=network-online.target
After=network-online.target
[Service]
ExecStartPre=curl -fsS --max-time 20 -o /dev/null {url}/metadata/timestamp.json
ExecStart=sh -c 'factor 6 || {{ echo cannot factor; exit 1; }}; exec sleep infinity'
Restart=always
RestartSec=10
[Install]
WantedBy=multi-user.target
"""
BREAKAGE = """[Unit]
DefaultDependencies=no
ConditionKernelCommandLine=strake.version={version}
After=systemd-sysext.service
Before=sysinit.target
[Service]
Type=oneshot
ExecStart=mount --bind /usr/bin/false /usr/bin/{program}
[Install]
WantedBy=sysinit.target
"""
"""Derived releases all have the same files, so this unit takes a program from one of them."""
SQL = "podman exec $(podman ps --quiet --filter name=db-1) psql -XAtqc"
CHECK = "busctl call com.coreos.update1 /com/coreos/update1 com.coreos.update1.Control Check"
"""What the timer of the periodic check does."""
RELEASE_TIMEOUT_S = 3600


class Owner:
    """The owner of the machine, who only looks at it and stores rows."""

    def __init__(self, machine):
        self.machine, self.rows = machine, []

    def run(self, command, *, stdin=b"", timeout=None):
        """Run a command as root, as a system of a lab does."""
        return self.machine.ssh(f"sudo sh -c {shlex.quote(command)}", stdin=stdin, timeout=timeout)

    def install(self, url, broken):
        succeed(self.machine, SHELL_IMAGE)
        stock_images.load_postgres(self)
        units = {f"break-{p}": BREAKAGE.format(program=p, version=v) for p, v in broken.items()}
        for name, text in {**units, "plain": SERVICE.format(url=url)}.items():
            script = f"cat >/etc/systemd/system/{name}.service; systemctl enable {name}"
            succeed(self.machine, script, text)
        script = "mkdir /srv/shop; cd /srv/shop; cat >compose.yaml; gear deploy compose.yaml"
        succeed(self.machine, script, COMPOSE)
        succeed(self.machine, f"systemctl start plain; {SQL} 'CREATE TABLE rows (number int)'")
        options = "--name slow --restart unless-stopped --stop-timeout 60 -v slow:/data"
        succeed(self.machine, f"docker run -d {options} shell sh -c '{SLOW_STOP}'")

    def use(self):
        """Check that everything runs and has its data, and let it run for a while."""
        retry(
            self.machine, "systemctl is-active plain && podman exec slow sleep 1", 600, interval=5
        )
        stored = retry(self.machine, f"{SQL} 'TABLE rows'", 600, interval=5)
        assert stored.split() == self.rows
        number = str(len(self.rows))
        succeed(self.machine, f"{SQL} 'INSERT INTO rows VALUES ({number})'")
        self.rows.append(number)
        time.sleep(35)

    def saved_stops(self):
        return output(self.machine, "cat $(podman volume mount slow)/log").count("saved")

    def wait_for_result(self, version, words):
        """Let the machine check for updates, and wait until its history has the result."""
        self.machine.ssh(f"sudo {CHECK}", check=False, timeout=trial.UPDATE_TIMEOUT_S)
        history = ""

        def has_result():
            nonlocal history
            history = self.machine.ssh("strakectl history", check=False, timeout=600).text
            return f"-> {version}  {words}" in history

        wait_until(has_result, f"{version}: {words}", RELEASE_TIMEOUT_S, interval=20)
        print(history)
        return history


def test_only_the_releases_that_run_the_services_are_kept(
    image, raw, programs, release, tmp_path, consoles
):
    good, without_podman, without_factor, last = release.successors(tmp_path, 4)
    keys = signing_keys(tmp_path / "keys")
    repository = publish([release], keys, tmp_path)

    def offer(offered):
        publish([offered], keys, tmp_path, deltas=False)
        return offered.version

    with serve_repository(repository.store.directory, trusted_root(keys)) as server:
        setup = UpdateSetup(
            image=replace(image, disk=raw),
            programs=programs,
            directory=tmp_path,
            server=server,
            trusted_root=root_to_install(image.slot, keys),
            cpus=CPUS,
            memory=2048,
            disk_size=8192,
            accel=os.environ.get("STRAKE_ACCEL", "auto"),
            automatic_reboots=True,
            on_launch=lambda name, machine: consoles.append((name, machine.console)),
        )
        with setup.machine(fresh=True) as machine:
            trial.wait_booted(machine)
            owner = Owner(machine)
            broken = {"podman": without_podman.version, "factor": without_factor.version}
            owner.install(HostServer(server.server_port).url, broken)

            owner.use()
            owner.wait_for_result(offer(good), "marked good")
            assert owner.saved_stops() == 1

            owner.use()
            history = owner.wait_for_result(offer(without_podman), "failed")
            assert "podman cannot start a container" in history

            owner.use()
            history = owner.wait_for_result(offer(without_factor), "failed")
            cause = history.rpartition("rolled back to")[2].splitlines()[1]
            assert cause.strip() == "plain.service keeps restarting"
            assert "cannot factor" in history

            owner.use()
            # The service's server goes down as the machine reboots.
            succeed(machine, "systemctl mask --runtime update-reboot.service")
            offer(last)
            trial.update(machine)
            server.unplugged = True
            machine.ssh("sudo systemctl reboot", check=False)
            owner.wait_for_result(last.version, "rolled back, but")
            succeed(machine, CHECK)
            server.unplugged = False
            retry(machine, "systemctl is-active plain", 600, interval=5)
            time.sleep(125)
            owner.use()
            succeed(machine, "date --set '+45 minutes'")
            owner.wait_for_result(last.version, "marked good")

            owner.use()
            trial.expect_version(trial.version(machine), last.version)
            assert denials(machine) == []
