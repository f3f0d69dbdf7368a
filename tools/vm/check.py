"""Boot an image once, headless, and report its boot times, memory use and health.

Times are seconds since power-on, which is when the QEMU process started. They therefore include the
firmware, the boot loader and the kernel.
"""

import dataclasses
import json
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path

from services.lib.proc import ProgramTimeout
from tools.vm import probe
from tools.vm.errors import VmEnded, VmError, VmTimeout
from tools.vm.image import Image
from tools.vm.launch import Options, launched
from tools.vm.machine import VirtualMachine
from tools.vm.programs import Programs
from tools.vm.prompt import FATAL, IDLE_TIMEOUT_S, LOGIN, TIMER_LOST, UEFI_SHELL, wait_while_busy
from tools.vm.qmp import Event
from tools.vm.spec import Accel

ENCRYPTING = "rebooting to encrypt STATE"
"""Announces the one reboot that a healthy first boot can have."""
_SAME_RESET_S = 1.0


@dataclass(frozen=True, slots=True)
class BootReport:
    """The result of a boot check. Times are seconds since power-on, and memory is in MiB.

    Attributes:
        mode: how the machine was booted: `uefi`, `bios` or `direct`.
        kernel_start, preinit, systemd: when the kernel, its first process and systemd started.
        login, running: when the login prompt appeared, and when systemd had finished the boot.
        state: the output of `systemctl is-system-running`, or "" if the guest did not report.
        resets: the number of unexpected reboots.
    """

    version: str
    mode: str
    accel: str
    qemu: str
    memory: int
    cpus: int
    kernel_start: float | None = None
    preinit: float | None = None
    systemd: float | None = None
    login: float | None = None
    running: float | None = None
    ssh: float | None = None
    """The time of the first SSH login, which is attempted only after memory is measured."""
    memory_total: float | None = None
    memory_available: float | None = None
    state: str = ""
    failed_units: tuple[str, ...] = ()
    resets: int = 0
    clean_shutdown: bool | None = None
    problems: tuple[str, ...] = ()
    log: str = ""

    @property
    def ok(self) -> bool:
        """Whether the check found no problems."""
        return not self.problems

    @property
    def memory_used(self) -> float | None:
        """The VM's memory size minus MemAvailable of the idle guest."""
        return None if self.memory_available is None else self.memory - self.memory_available

    def as_dict(self) -> dict[str, object]:
        """Return the report as a JSON-serialisable dict."""
        values = dataclasses.asdict(self)
        used = self.memory_used
        return {
            **values,
            "memory_used": None if used is None else round(used, 1),
            "ok": self.ok,
        }

    def to_json(self) -> str:
        """Return the report as JSON."""
        return json.dumps(self.as_dict(), indent=1, ensure_ascii=False)


@dataclass(frozen=True, slots=True)
class Limits:
    """Timeouts in seconds. They are generous, so that a busy host does not fail a good image."""

    login: float = IDLE_TIMEOUT_S
    """The maximum time without console output or disk use while waiting for the login prompt."""
    report: float = 240.0
    """The time to wait for the guest's measurements, which `probe` collects."""
    ssh: float = 120.0
    settle: int = 30
    """The delay between the end of the boot and the memory measurement.

    Earlier than that, udev workers are still running and freed pages are held in per-CPU lists.
    """


def boot_check(
    directory: Path,
    options: Options,
    programs: Programs,
    *,
    limits: Limits | None = None,
    base: Path | None = None,
    notify: Callable[[str], None] = lambda _: None,
) -> BootReport:
    """Boot the image in a build output directory, check it, and power it off.

    Raises:
        VmError: the VM could not be started. Failures of the guest are not raised, but listed in
            the report's `problems`.
    """
    limits = limits or Limits()
    image = Image.load(directory)
    probing = probe.credentials(limits.settle, image.architecture)
    options = dataclasses.replace(options, credentials=(*options.credentials, *probing))
    with launched(image, options, programs, base=base, notify=notify) as machine:
        firmware = "bios" if options.bios else "uefi"
        return examine(machine, "direct" if options.direct else firmware, limits, notify)


def examine(
    machine: VirtualMachine, mode: str, limits: Limits, notify: Callable[[str], None]
) -> BootReport:
    """Monitor a newly started machine until it is idle, then power it off."""
    spec = machine.spec
    report = BootReport(
        version="",
        mode=mode,
        accel=spec.accel.value,
        qemu=machine.qemu_version,
        memory=spec.memory,
        cpus=spec.cpus,
        log=str(machine.log),
    )
    steps = (_wait_for_login, _collect_measurements, _check_ssh)
    for step in steps:
        try:
            report = step(machine, report, limits, notify)
        except VmError as error:
            # The last console lines explain most failures. Later steps would only time out.
            problem = f"{error.message}: {error.hint}" if error.hint else error.message
            return _with_problems(dataclasses.replace(report, problems=(*report.problems, problem)))
    clean = machine.shutdown()
    return _with_problems(dataclasses.replace(report, clean_shutdown=clean))


def _wait_for_login(
    machine: VirtualMachine, report: BootReport, limits: Limits, notify: Callable[[str], None]
) -> BootReport:
    notify("waiting for the login prompt")
    try:
        match = wait_while_busy(machine, [*FATAL, TIMER_LOST, LOGIN], limits.login)
    except VmEnded as error:
        hint = f"{machine.exit_reason()}; {error.hint}"
        raise VmEnded("the machine stopped before its login prompt", hint) from error
    except VmTimeout as error:
        raise VmTimeout(f"no login prompt after {machine.now():.0f} s", error.hint) from error
    if match.pattern == UEFI_SHELL:
        raise VmError(
            f"the firmware booted nothing and opened the UEFI shell at {match.line.at:.1f} s",
            f"the UKI is corrupt, or {machine.spec.memory} MiB of memory is not enough",
        )
    if match.pattern == TIMER_LOST and machine.spec.accel is Accel.TCG:
        raise VmError(
            f"QEMU's emulation lost a CPU's timer, detected at {match.line.at:.1f} s",
            "boot it again: this happens on busy hosts and is not caused by the image",
        )
    if match.pattern != LOGIN:
        raise VmError(f"the console showed “{match.line.text}” at {match.line.at:.1f} s")
    notify(f"login prompt after {match.line.at:.1f} s")
    return dataclasses.replace(report, login=round(match.line.at, 2))


def _collect_measurements(
    machine: VirtualMachine, report: BootReport, limits: Limits, notify: Callable[[str], None]
) -> BootReport:
    notify(f"waiting until the guest has been idle for {limits.settle} s to measure it")
    machine.probe.wait_for(probe.END, limits.report)
    try:
        guest = probe.parse(machine.probe.text)
    except ValueError as error:
        raise VmError(str(error)) from error
    start = probe.kernel_start(machine.probe.lines, guest)
    notify(f"{guest.state}, {len(guest.failed_units)} failed units")
    reset_count = resets(machine.monitor.events())
    expected_resets = 1 if ENCRYPTING in machine.console.text else 0
    return dataclasses.replace(
        report,
        version=guest.version,
        kernel_start=round(start, 2),
        preinit=None if guest.preinit is None else round(start + guest.preinit, 2),
        systemd=round(start + guest.userspace, 2),
        running=round(start + guest.finished, 2) if guest.finished else None,
        memory_total=round(guest.memory_total / 1024, 1),
        memory_available=round(guest.memory_available / 1024, 1),
        state=guest.state,
        failed_units=guest.failed_units,
        resets=max(0, reset_count - expected_resets),
    )


def _check_ssh(
    machine: VirtualMachine, report: BootReport, limits: Limits, notify: Callable[[str], None]
) -> BootReport:
    if not machine.spec.network:
        return report
    machine.wait_ssh(limits.ssh)
    try:
        done = machine.ssh("true", check=False, timeout=limits.ssh)
    except ProgramTimeout as error:
        raise VmTimeout(f"core could not log in over ssh within {limits.ssh:.0f} s") from error
    if done.returncode != 0:
        stderr = done.stderr.decode("utf-8", "replace").strip()
        raise VmError(f"core cannot log in over ssh: {stderr or done.returncode}")
    notify("ssh as core works")
    return dataclasses.replace(report, ssh=round(machine.now(), 2))


def resets(events: Sequence[Event]) -> int:
    """Count the resets that the guest initiated. QEMU may report one reset twice in a row."""
    times = [event.at for event in events if event.name == "RESET" and event.data.get("guest")]
    repeats = sum(later - earlier <= _SAME_RESET_S for earlier, later in pairwise(times))
    return len(times) - repeats


def _with_problems(report: BootReport) -> BootReport:
    problems = list(report.problems)
    if report.state not in ("running", ""):
        problems.append(f"the system state is {report.state}")
    problems += [f"unit {unit} failed" for unit in report.failed_units]
    if report.resets:
        problems.append(f"the machine was reset {report.resets} times while booting")
    if report.clean_shutdown is False:
        problems.append("the machine did not power off on request")
    return dataclasses.replace(report, problems=tuple(problems))
