"""The running system: commands with time limits, the states of units, the clock and fleetd."""

from __future__ import annotations

import os
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path

from services.config import addresses, afterburn, sources
from services.config.apply import shell
from services.config.apply.steps import RunScript
from services.config.desired import Script
from services.config.errors import ConfigError
from services.config.group_config import agent
from services.config.group_config.store import RUNTIME_DIRECTORY
from services.config.machine import LocalMachine, MachineView
from services.lib.proc import ProgramError
from services.lib.systemd import systemctl

TIMEOUT_S = 60
LONG_TIMEOUT_S = 300
"""The time for a script, or for units to start. Either may have to pull an image."""

_ANSWER_TIMEOUT_S = 10
_MAX_OUTPUT = 16 << 20
_PROPERTIES = (
    "Id,LoadState,ActiveState,SubState,Result,NRestarts,RestartUSec,ExecMainStatus,Type,Triggers,"
    "ExecMainStartTimestampMonotonic,RefuseManualStop"
)
_REBOOTING = Path("/run/strake/rebooting")
_SHUTDOWN_DELAY_S = 600
_INHIBIT = ("systemd-inhibit", "--what=shutdown", "--mode=block-weak", "--who=fleet")
"""A weak lock holds off the reboot for an update, but not an administrator's."""

UnitState = Mapping[str, str]
"""The properties of a unit, as `systemctl show` prints them."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """`failure` says how a command has failed, or is "". It quotes nothing of the command."""

    failure: str = ""
    output: str = ""


class System:
    """The machine that this process runs on."""

    def __init__(self) -> None:
        self.machine: MachineView = LocalMachine()

    def now(self) -> float:
        return time.monotonic()

    def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    def run(
        self,
        argv: Sequence[str],
        timeout_s: float = TIMEOUT_S,
        stdin: str = "",
        *,
        quiet: bool = False,
    ) -> Outcome:
        """Run a command. The output of one that fails goes to the journal, unless `quiet`."""
        # A file, because a pipe would stay open in a process that the command leaves behind.
        with tempfile.TemporaryFile(dir=RUNTIME_DIRECTORY) as output:
            try:
                process = subprocess.Popen(
                    argv, stdin=subprocess.PIPE, stdout=output, stderr=output, process_group=0
                )
            except OSError as error:
                return Outcome(f"cannot be run: {(error.strerror or '').lower()}")
            try:
                process.communicate(stdin.encode(), timeout_s)
                failure = f"exited with status {process.returncode}" if process.returncode else ""
            except subprocess.TimeoutExpired:
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()
                failure = f"did not finish within {timeout_s:g} s"
            output.seek(0)
            text = output.read(_MAX_OUTPUT).decode(errors="replace")
        if failure and text.strip() and not quiet:
            print(text.strip()[-4000:], flush=True)
        return Outcome(failure, text)

    def run_script(self, script: Script) -> list[str]:
        """Run `bootcmd` or `runcmd` in a unit of its own, and return its failures."""
        step = RunScript(replace(script, name=f"cluster-{script.name}"), timeout_s=LONG_TIMEOUT_S)
        started = self.now()
        failures = shell.run(step, Path("/"))
        if failures:
            self.stop_script(script.name)
        if self.now() - started >= LONG_TIMEOUT_S:
            return [f"{script.name} did not finish within {LONG_TIMEOUT_S} s"]
        return failures

    def stop_script(self, name: str) -> None:
        """End all processes of a script that has failed."""
        for verb in (("kill", "--signal=KILL"), ("reset-failed",)):
            self.run(systemctl.command(*verb, f"cluster-{name}.service"), quiet=True)

    def units(self, names: Iterable[str]) -> dict[str, UnitState]:
        """Return the states of units. Raises ConfigError."""
        if not (unique := list(dict.fromkeys(names))):
            return {}
        shown = self.run(systemctl.show_command(unique, _PROPERTIES.split(",")))
        with suppress(ProgramError):
            if not shown.failure and (states := systemctl.parse_show(unique, shown.output)):
                return dict(states)
        raise ConfigError(f"systemctl show {shown.failure or 'has omitted a unit'}")

    def instances(self, template: str) -> list[str]:
        """Return the instances of a template that are running or have failed."""
        argv = systemctl.command("list-units", "--plain", "--no-legend", "--full")
        listed = self.run((*argv, "--", template.replace("@.", "@*."))).output
        return [line.split()[0] for line in listed.splitlines() if line.strip()]

    def is_stopping(self) -> bool:
        """Return whether the machine is shutting down, or an update is about to reboot it."""
        with suppress(FileNotFoundError):
            if time.time() - _REBOOTING.stat().st_mtime < _SHUTDOWN_DELAY_S:
                return True
        shown = self.run(systemctl.command("show", "--value", "--property=SystemState"))
        return shown.output.strip() == "stopping"

    def ask(self, names: Sequence[str] = ()) -> agent.EtcdResponse:
        """Have fleetd read from etcd. Raises ConfigError."""
        return agent.ask(Path(RUNTIME_DIRECTORY, agent.SOCKET), names, _ANSWER_TIMEOUT_S)

    def paths(self) -> Mapping[str, str]:
        """Have fleetd test the network paths of the cluster's services. Raises ConfigError."""
        socket = Path(RUNTIME_DIRECTORY, agent.SOCKET)
        return agent.ask(socket, (), 3 * _ANSWER_TIMEOUT_S, paths=True).paths

    def has_addresses(self) -> bool:
        """Return whether the addresses of this boot are known. A cloud has to be asked for them."""
        platform = self.units(["strake-config.service"])["strake-config.service"]
        is_asking = platform["ActiveState"] == "active" and platform["SubState"] == "running"
        return bool(afterburn.load_addresses() or (not is_asking and sources.System().addresses()))

    def addresses(self) -> dict[str, str]:
        """Return the values of the address variables, as the platform's config gets them."""
        if not (found := afterburn.load_addresses()):
            found = sources.System().addresses()
            if "private_ipv4" in found:
                found.setdefault("public_ipv4", found["private_ipv4"])
        return addresses.load_saved() | found

    @contextmanager
    def inhibiting_shutdown(self) -> Iterator[None]:
        """Postpone the reboot for an update. Without logind, the undo record has to do."""
        with subprocess.Popen(
            (*_INHIBIT, "--why=A config is being applied", "cat"),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            bufsize=0,
        ) as holder:
            if holder.stdin and holder.stdout:
                with suppress(OSError):  # the echo shows that the lock is held
                    holder.stdin.write(b"\n")
                    holder.stdout.read(1)
            yield
