"""A machine for tests: real files under a directory, with models of systemd, fleetd and time."""

from __future__ import annotations

import hashlib
import os
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import pytest

from services.config.desired import Script
from services.config.errors import ConfigError
from services.config.group_config import agent, health, transaction
from services.config.group_config.store import Request, Result, Store
from services.config.group_config.system import Outcome, System, UnitState
from services.config.machine import LocalMachine
from services.config.predict import shadow
from services.config.predict.simulation import Simulation

_FILES = {
    "etc/passwd": "root:x:0:0::/root:/bin/sh\ncore:x:500:500::/home/core:/bin/bash\n",
    "etc/shadow": "root:*:1::::::\ncore:*:1::::::\n",
    "etc/group": "root:x:0:\ncore:x:500:\nsudo:x:27:\n",
    "etc/gshadow": "root:*::\ncore:*::\nsudo:*::\n",
    "etc/systemd/system/.keep": "",
    "run/strake/.keep": "",
    "proc/sys/vm/swappiness": "60\n",
    "usr/lib/systemd/system/fleet.service": "[Service]\nExecStart=/usr/bin/fleetd\n",
    "var/home/.keep": "",
    "var/lib/strake/.keep": "",
}


class PowerCut(BaseException):
    """Ends a job without any clean-up."""


class FakeSystem(System):
    """A unit's file says how it behaves: `# fails`, `# fails later` or `# loops`."""

    def __init__(self, root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.root = root
        self.store = Store(root)
        self.machine = LocalMachine(root)
        for name, text in _FILES.items():
            self.write(f"/{name}", text)
        (root / "home").symlink_to("var/home")
        monkeypatch.setattr(os, "fsync", lambda _: None)
        self.time = 0.0
        self.serial = 0
        self.started = {"fleet.service": 0.0, "multi-user.target": 0.0}
        self.log: list[str] = []
        """The commands that change something."""
        self.keys: dict[str, str] = {}
        self.blocked: dict[str, str] = {}
        """The results of fleetd's tests of network paths."""
        self.known_addresses = {"private_ipv4": "10.0.0.7"}
        self.on_run: Callable[[Sequence[str]], None] = lambda argv: None

    def write(self, path: str, text: str) -> None:
        file = self.store.live.slot(path)
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)

    def read(self, path: str) -> str | None:
        file = self.store.live.slot(path)
        return file.read_text() if file.exists() else None

    def snapshot(self) -> dict[str, object]:
        """Return everything on the machine but the stored state."""
        return {
            str(path): (
                path.lstat().st_mode,
                os.readlink(path) if path.is_symlink() else path.is_file() and path.read_bytes(),
            )
            for path in self.root.rglob("*")
            if "cluster-config" not in str(path)
        }

    def apply(self, *texts: str) -> Result | None:
        """Apply one config for each group, and return the result."""
        self.serial += 1
        self.log.clear()
        layers = []
        with self.store.locked():
            (self.store.directory / "texts").mkdir(exist_ok=True)
            for index, text in enumerate(texts):
                digest = hashlib.sha256(text.encode()).hexdigest()
                (self.store.directory / "texts" / digest).write_text(text)
                layers.append({"group": f"g={index}", "revision": self.serial, "digest": digest})
            transaction.attempt(Request(self.serial, layers), self.store, self)
        return self.store.result()

    def now(self) -> float:
        return self.time

    def sleep(self, seconds: float) -> None:
        self.time += seconds

    def run(
        self, argv: Sequence[str], timeout_s: float = 60, stdin: str = "", *, quiet: bool = False
    ) -> Outcome:
        self.on_run(argv)
        words = [word for word in argv if not word.startswith("--")]
        if argv == health.CHECKS:
            checks = (self.root / "etc/strake/health.d").glob("*")
            failing = [check.name for check in checks if "exit 1" in check.read_text()]
            lines = (
                f"<3>UNHEALTHY: /etc/strake/health.d/{n} exited with status 1" for n in failing
            )
            return Outcome("exited with status 1" if failing else "", "\n".join(lines))
        if argv[0] == "nft" or "sshd" in argv[-1] or words[1:2] in (["reset-failed"], ["kill"]):
            return Outcome()
        self.log.append(" ".join(words))
        if argv[0] == "/bin/sh":
            return Outcome("exited with status 1" if os.system(argv[-1]) else "")
        if argv[0] in shadow.PROGRAMS:
            self._change_accounts(argv, stdin)
        for name in words[2:] if argv[0] == "systemctl" else ():
            if words[1] == "stop":
                self.started.pop(name, None)
            elif words[1] == "restart" or (words[1] == "start" and name not in self.started):
                self.started[name] = self.time
                if "# fails\n" in self._text(name):
                    return Outcome("exited with status 1")
        return Outcome()

    def _change_accounts(self, argv: Sequence[str], stdin: str) -> None:
        simulation = Simulation(self.machine)
        shadow.run(argv, stdin, simulation)
        accounts = simulation.accounts
        users = accounts.users.values()
        members = accounts.members
        rows = {
            "/etc/passwd": [f"{u.name}:x:{u.uid}:{u.gid}::{u.home}:{u.shell}" for u in users],
            "/etc/shadow": [f"{u.name}:{u.password}:1::::::" for u in users],
            "/etc/group": [
                f"{name}:x:{gid}:" + ",".join(sorted(filter(None, members.get(name, ()))))
                for name, gid in accounts.groups.items()
            ],
        }
        for path, lines in rows.items():
            self.write(path, "".join(f"{line}\n" for line in lines))

    def run_script(self, script: Script) -> list[str]:
        self.log.append(script.name)
        return (
            [f"{script.name} failed"]
            if any(each.text == "false" for each in script.commands)
            else []
        )

    def _text(self, name: str) -> str:
        return self.read(f"/etc/systemd/system/{re.sub('@.*[.]', '@.', name)}") or ""

    def units(self, names: Iterable[str]) -> dict[str, UnitState]:
        return {name: self._state(name) for name in names}

    def _state(self, name: str) -> UnitState:
        text = self._text(name)
        kind = "oneshot" if "Type=oneshot" in text else "simple"
        state = {"LoadState": "loaded", "ActiveState": "inactive", "Type": kind}
        if name not in self.started or kind == "oneshot":
            return state
        age = self.time - self.started[name]
        if "# fails\n" in text or ("# fails later" in text and age > 2):
            return state | {"ActiveState": "failed", "Result": "exit-code", "ExecMainStatus": "3"}
        return state | {
            "ActiveState": "active",
            "NRestarts": str(int(age) if "# loops" in text else 0),
        }

    def instances(self, template: str) -> list[str]:
        return [name for name in self.started if name.startswith(template.partition(".")[0])]

    def is_stopping(self) -> bool:
        return False

    def ask(self, names: Sequence[str] = ()) -> agent.EtcdResponse:
        if "fleet.service" not in self.started or self.read("/etc/cut-off") is not None:
            raise ConfigError("fleetd does not answer")
        keys = {n: {k: v for k, v in self.keys.items() if k.startswith(n)} for n in names}
        return agent.EtcdResponse(keys, is_member=False)

    def paths(self) -> dict[str, str]:
        return dict(self.blocked)

    def has_addresses(self) -> bool:
        return True

    def addresses(self) -> dict[str, str]:
        return self.known_addresses

    @contextmanager
    def inhibiting_shutdown(self) -> Iterator[None]:
        yield
