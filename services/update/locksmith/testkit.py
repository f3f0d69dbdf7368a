"""Test helpers: etcd clusters, a FleetLock server, and a machine in a temporary directory."""

from __future__ import annotations

import datetime
import json
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

import pytest

from services.lib import proc
from services.lib.machine import workloads
from services.lib.proc import Completed
from services.lib.proc import run as run_program
from services.lib.systemd import machine_id
from services.update import settings
from services.update.agent import hooks, reboot, reboot_notice, reboot_schedule
from services.update.locksmith import (
    discovery,
    downgrade,
    inhibitors,
    notices,
    reboot_record,
    release,
    units,
)
from services.update.locksmith.discovery import EtcdSetup
from services.update.locksmith.semaphore import Holder
from services.update.machine import boot, status
from services.update.machine.status import State, Status
from services.update.settings import Settings

SERVERS = {"ours": (sys.executable, "-m", "services.etcd.server"), "upstream": ()}
"""The `program` argument of `services.etcd.client.testkit.cluster` for each implementation."""
MACHINE = "69d27b356a94476da859461d3a3bc6fd"
NOW = datetime.datetime(2026, 12, 21, 8, tzinfo=datetime.UTC)


def holder(name: str, version: str = "") -> Holder:
    """Return a holder of the reboot lock, with a machine ID and a token derived from `name`."""
    return Holder(f"id-{name}", name, NOW, "rebooting", f"token-{name}", 0, version)


@dataclass
class FleetLockServer:
    """A FleetLock server with one slot. `reply` overrides the status and body of its responses."""

    url: str = ""
    holders: set[tuple[str, str]] = field(default_factory=set)
    requests: list[str] = field(default_factory=list)
    authorization: str = ""
    reply: tuple[int, bytes] | None = None

    def respond(self, path: str, header: str | None, body: bytes) -> tuple[int, bytes]:
        """Return the status and the body for a request. `header` is its fleet-lock-protocol."""
        self.requests.append(path)
        parameters = json.loads(body)["client_params"]
        client = parameters["group"], parameters["id"]
        if self.reply is not None:
            return self.reply
        if header != "true":
            return 400, b'{"kind": "missing_header", "value": "no fleet-lock-protocol header"}'
        if path == "/base/v1/steady-state":
            self.holders.discard(client)
        elif path != "/base/v1/pre-reboot":
            return 404, b"not found"
        elif self.holders - {client}:
            return 423, b'{"kind": "lock_held", "value": "all slots are taken"}'
        else:
            self.holders.add(client)
        return 200, b""


@contextmanager
def fleet_lock_server() -> Iterator[FleetLockServer]:
    """Serve the FleetLock protocol on loopback, under the path /base."""
    state = FleetLockServer()

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"]))
            state.authorization = self.headers.get("Authorization", "")
            code, reply = state.respond(self.path, self.headers["fleet-lock-protocol"], body)
            self.send_response(code)
            self.send_header("Content-Length", str(len(reply)))
            self.end_headers()
            self.wfile.write(reply)

        def log_message(self, *_: object) -> None:
            pass

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        state.url = f"http://127.0.0.1:{server.server_port}/base"
        thread = threading.Thread(target=server.serve_forever, args=(0.02,))
        thread.start()
        try:
            yield state
        finally:
            server.shutdown()
            thread.join()


@dataclass
class RebootingMachine:
    """What the reboot sequence sees of a machine. Commands are recorded instead of being run.

    `boot` numbers the boots, and `health` is the ActiveState that `systemctl show` prints for any
    unit. `terminals` are those of logged-in users, and `inhibitors` block the shutdown. `commands`
    also receives the messages that are broadcast to users.
    """

    root: Path
    settings: Settings = field(default_factory=Settings)
    state: State = field(default_factory=State)
    status: Status = field(default_factory=Status)
    etcd: EtcdSetup = field(default_factory=EtcdSetup)
    fleetd: units.Unit = field(default_factory=units.Unit)
    running: str = "1.0.0"
    boot: int = 1
    now: datetime.datetime = NOW
    health: str = "active"
    terminals: list[str] = field(default_factory=list)
    inhibitors: list[str] = field(default_factory=list)
    commands: list[str] = field(default_factory=list)

    @property
    def rebooted(self) -> bool:
        """Whether a reboot was requested in this boot."""
        return "systemctl reboot" in self.commands

    def start(self, version: str = "") -> None:
        """Begin the next boot, by default with the same release."""
        self.boot = self.boot + 1
        self.running = version or self.running
        self.commands.clear()
        for path in (self.root / "run").iterdir():
            path.unlink()

    def add_hook(self, text: str) -> None:
        """Install a drain hook."""
        hooks.DRAIN.mkdir(exist_ok=True)
        (hooks.DRAIN / "50-hook").write_text(f"#!/bin/sh\n{text}\n")
        (hooks.DRAIN / "50-hook").chmod(0o755)

    def run(self, argv: list[str], **options: Any) -> Completed:
        """Replace `proc.run`. Drain hooks really run, and all other commands are recorded."""
        if Path(argv[0]).parent == hooks.DRAIN:
            return run_program(argv, **options)
        self.commands.append(" ".join(argv))
        output = f"LoadState=loaded\nActiveState={self.health}\n" if "show" in argv else ""
        return Completed(tuple(argv), 0, output.encode(), b"", 0.0)


def fake_machine(root: Path, patch: pytest.MonkeyPatch) -> RebootingMachine:
    """Redirect the files and commands of the reboot sequence to a `RebootingMachine`."""
    machine = RebootingMachine(root)
    (root / "run").mkdir()
    for module, name in (
        (reboot_record, "MUTEX"),
        (notices, "POSTPONED"),
        (notices, "HOLDING"),
        (release, "REBOOTING"),
        (reboot_schedule, "REQUESTED"),
    ):
        patch.setattr(module, name, root / "run" / name)
    patch.setattr(reboot_record, "PATH", root / "var/locksmith/claim.json")
    patch.setattr(downgrade, "UNITS", root / "units")
    patch.setattr(hooks, "DRAIN", root / "drain.d")
    patch.setattr(hooks, "HEALTH", root / "health.d")
    patch.setattr(proc, "run", machine.run)
    patch.setattr(workloads, "finish_recording", lambda: None)
    patch.setattr(workloads, "start_recording", lambda: None)
    patch.setattr(workloads, "is_checking", lambda: False)
    for module in (reboot, reboot_schedule, release):
        patch.setattr(module, "boot_id", lambda: f"boot-{machine.boot}")
    for module in (reboot, reboot_schedule):
        patch.setattr(module, "utc_now", lambda: machine.now)
    patch.setattr(reboot, "monotonic", lambda: (machine.now - NOW).total_seconds())
    patch.setattr(settings, "load", lambda: machine.settings)
    patch.setattr(status, "load", lambda: machine.state)
    patch.setattr(status, "load_status", lambda: machine.status)
    patch.setattr(discovery, "discover", lambda _: machine.etcd)
    patch.setattr(units, "load", lambda *_: [machine.fleetd])
    patch.setattr(machine_id, "PATH", root / "machine-id")
    machine_id.PATH.write_text(f"{MACHINE}\n")
    patch.setattr(boot, "running", lambda: machine.running)
    patch.setattr(inhibitors, "blocking", lambda: machine.inhibitors)
    patch.setattr(reboot_notice, "logged_in", lambda: machine.terminals)
    patch.setattr(reboot_notice, "broadcast", lambda text, _: machine.commands.append(text))
    return machine
