"""Measure an image's time to login, idle memory and size, for `./strake bench image`.

Machines run under emulation (QEMU's TCG), which is available on every host. Boot times depend on
the host and its load. They are therefore reported as medians of several boots, and are limited only
relative to a baseline image that is booted in the same run.

Each figure is a `Row`. A row's *limit* must hold, whereas its *target* is only reported as met or
missed.
"""

import dataclasses
import re
from collections.abc import Callable, Sized
from pathlib import Path

from tests.bench import commands
from tests.harness.measurements import AS_LONG, Row, median_row
from tests.harness.scenario.machines import reboot, wait_booted
from tools.vm.check import BootReport, Limits, boot_check
from tools.vm.errors import VmError
from tools.vm.image import Image
from tools.vm.launch import Options, launched
from tools.vm.programs import Programs
from tools.vm.spec import Accel, Credential

_BASE = Options(name="bench", memory=512, accel=Accel.TCG)
IDLE_LIMIT_MIB = 95.0
IDLE_TARGET_MIB = 80.0
SLOT_LIMIT_MB = 170.0
SLOT_TARGET_MB = 140.0
METAL_IDLE_TARGET_MIB = 105.0
LOGIN_RATIO_LIMIT, LOGIN_RATIO_TARGET = 1.25, 1.0
"""The time from power-on to login, as a multiple of the baseline image's."""
MINIMUM_MEMORY = ((True, 96), (False, 128))
"""The memory in MiB in which a direct kernel boot (True) and a UEFI boot must reach the login."""
SEARCH_TARGET_MS = 100.0
TEN_KEY_CONFIG = b"""\
#cloud-config
hostname: bench
manage_etc_hosts: localhost
ssh_authorized_keys:
- ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIGqm2RnTy0bGwBHlKVrbRTUh0kGZ6sJM7qKDXnvVfW3e
users: [{name: bench, groups: [docker]}]
write_files: [{path: /etc/bench, content: hello}]
coreos:
  etcd2: {name: bench}
  fleet: {metadata: role=bench}
  locksmith: {window-start: "04:00", window-length: 1h}
  update: {reboot-strategy: reboot}
  units:
  - name: bench.service
    command: start
    content: |
      [Service]
      Type=oneshot
      ExecStart=/bin/true
"""
_SEARCH_LOG_COMMAND = (
    "sudo dmesg | grep preinit; systemctl show -p ConditionResult strake-config strake-config-first"
)


def rows(
    directory: Path,
    programs: Programs,
    boots: int = 3,
    log: Callable[[str], None] = lambda _: None,
    baseline: Path | None = None,
) -> list[Row]:
    """Benchmark the image in `directory`, booting it `boots` times in each configuration.

    If `baseline` is the directory of an earlier image, that image is booted with UEFI before each
    UEFI boot of this one, and their times to login are compared.

    Raises:
        VmError: a machine could not be started.
    """
    direct_boot = dataclasses.replace(_BASE, direct=True)
    credentials = (Credential("strake.user-data", TEN_KEY_CONFIG),)
    config_boot = dataclasses.replace(direct_boot, credentials=credentials)
    earlier = []
    uefi = []
    plain = []
    configured = []
    # Interleave the configurations, so that a change in the host's load affects all of them.
    for index in range(boots):
        progress = f"{index + 1} of {boots}"
        if baseline is not None:
            earlier.append(_boot(baseline, _BASE, programs, log, f"baseline image, {progress}"))
        uefi.append(_boot(directory, _BASE, programs, log, f"UEFI, {progress}"))
        plain.append(_boot(directory, direct_boot, programs, log, f"direct kernel, {progress}"))
        configured.append(_boot(directory, config_boot, programs, log, f"cloud-config, {progress}"))
    results = _boot_rows(uefi, direct=False, idle_limit=IDLE_LIMIT_MIB, idle_target=IDLE_TARGET_MIB)
    if baseline is not None:
        results += _baseline_rows(earlier, uefi)
    results += [*_boot_rows(plain, direct=True), *_config_cost(plain, configured)]
    log("boot: no datasource")
    results.append(_search_cost(_search_log(directory, programs)))
    results += _command_rows(directory, programs, log)
    for direct, memory in MINIMUM_MEMORY:
        options = dataclasses.replace(_BASE, direct=direct, memory=memory)
        report = _boot(directory, options, programs, log, f"{_mode(direct)}, {memory} MiB")
        results.append(_low_memory_row(report, direct, memory))
    slot = Image.load(directory).slot
    if slot is not None:
        size = slot.stat().st_size / 1e6
        results.append(
            Row("root slot", size, "MB", SLOT_LIMIT_MB, slot.name, target=SLOT_TARGET_MB)
        )
    return results


def metal_rows(
    directory: Path,
    programs: Programs,
    boots: int = 3,
    log: Callable[[str], None] = lambda _: None,
    baseline: Path | None = None,
) -> list[Row]:
    """Like `rows`, for the metal flavor. It boots only with UEFI, and has no limits of its own."""
    earlier = []
    uefi = []
    for index in range(boots):
        progress = f"{index + 1} of {boots}"
        if baseline is not None:
            earlier.append(_boot(baseline, _BASE, programs, log, f"baseline image, {progress}"))
        uefi.append(_boot(directory, _BASE, programs, log, f"UEFI, {progress}"))
    results = _boot_rows(uefi, direct=False, idle_target=METAL_IDLE_TARGET_MIB)
    if baseline is not None:
        results += _baseline_rows(earlier, uefi)
    results += _command_rows(directory, programs, log)
    for name, file in (("root slot", "root.slot"), ("UKI", "strake.efi")):
        results.append(Row(name, (directory / file).stat().st_size / 1e6, "MB", note=file))
    return results


def _command_rows(directory: Path, programs: Programs, log: Callable[[str], None]) -> list[Row]:
    log("boot: the status commands")
    options = dataclasses.replace(_BASE, direct=True)
    with launched(Image.load(directory), options, programs) as machine:
        wait_booted(machine)
        return commands.measure(machine)


def _low_memory_row(report: BootReport, direct: bool, memory: int) -> Row:
    """Count the problems of a boot with little memory. None are allowed."""
    note = "; ".join(report.problems) or f"login after {report.login} s"
    return _none_allowed(f"problems with {memory} MiB, {_mode(direct)}", report.problems, note)


def _none_allowed(name: str, faults: Sized, note: str) -> Row:
    return Row(name, float(len(faults)), "", 0.0, note, decimals=0)


def _boot_rows(
    reports: list[BootReport],
    *,
    direct: bool,
    idle_limit: float | None = None,
    idle_target: float | None = None,
) -> list[Row]:
    """Summarise the time to login, the idle memory and the problems of one boot mode."""
    mode = _mode(direct)
    logins = [report.login for report in reports if report.login is not None]
    used = [report.memory_used for report in reports if report.memory_used is not None]
    problems = sorted({problem for report in reports for problem in report.problems})
    rows = []
    if logins:
        name = f"power-on to login, {mode}"
        rows.append(median_row(name, logins, "s"))
    if used:
        name = f"idle memory, {mode}"
        note = "512 MiB minus available memory"
        rows.append(median_row(name, used, "MiB", idle_limit, note, idle_target))
    rows.append(_none_allowed(f"problems, {mode}", problems, "; ".join(problems)))
    return rows


def _baseline_rows(baseline: list[BootReport], current: list[BootReport]) -> list[Row]:
    """Compare the times to login of two images, as the median ratio of consecutive boots."""
    pairs = zip(baseline, current, strict=True)
    ratios = [new.login / old.login for old, new in pairs if old.login and new.login]
    rows = []
    if ratios:
        name = "power-on to login, relative to baseline"
        ratio = median_row(name, ratios, "times", LOGIN_RATIO_LIMIT, target=LOGIN_RATIO_TARGET)
        rows.append(dataclasses.replace(ratio, decimals=2, display=AS_LONG))
    # Without this row, a baseline that never boots would let the comparison pass unnoticed.
    failed = [report for report in baseline if not report.login]
    note = "; ".join(sorted({problem for report in failed for problem in report.problems}))
    return [*rows, _none_allowed("baseline boots without a login", failed, note)]


def _config_cost(plain: list[BootReport], configured: list[BootReport]) -> list[Row]:
    """Return the cost of a cloud-config, as median differences between consecutive boots."""
    pairs = list(zip(plain, configured, strict=True))
    delays = [b.login - a.login for a, b in pairs if a.login and b.login]
    memory = [b.memory_used - a.memory_used for a, b in pairs if a.memory_used and b.memory_used]
    problems = sorted({problem for report in configured for problem in report.problems})
    measures = (
        ("login delay from a ten-key cloud-config", delays, "s"),
        ("idle memory added by the cloud-config", memory, "MiB"),
    )
    rows = [median_row(name, values, unit) for name, values, unit in measures if values]
    return [*rows, _none_allowed("problems with the cloud-config", problems, "; ".join(problems))]


def _search_log(directory: Path, programs: Programs) -> str:
    """Boot without a datasource; return preinit's log and whether the provisioning units ran.

    preinit is the early boot script that prepares STATE, the writable partition, and searches for a
    config. The log is of the second boot. In the first, preinit also sets up STATE's reserved space
    between the two lines that are timed.
    """
    options = dataclasses.replace(_BASE, direct=True)
    with launched(Image.load(directory), options, programs) as machine:
        wait_booted(machine)
        reboot(machine)
        return machine.ssh(_SEARCH_LOG_COMMAND).text


def _search_cost(log: str) -> Row:
    """Return the time that preinit spent scanning partitions and drives for a datasource.

    This is the whole cost, because no provisioning unit runs if there is no datasource.
    """
    times = re.findall(r"^\[ *([\d.]+)\].*preinit: look(?:ing|ed) for settings", log, re.MULTILINE)
    if len(times) != 2 or "ConditionResult=yes" in log:
        raise VmError("cannot time the datasource search", f"the machine logged: {log}")
    start, end = map(float, times)
    name = "datasource search, none present"
    note = "a second boot, from dmesg"
    return Row(name, round((end - start) * 1000, 1), "ms", note=note, target=SEARCH_TARGET_MS)


def _boot(
    directory: Path, options: Options, programs: Programs, log: Callable[[str], None], label: str
) -> BootReport:
    log(f"boot: {label}")
    return boot_check(directory, options, programs, limits=Limits(), notify=log)


def _mode(direct: bool) -> str:
    return "direct kernel" if direct else "UEFI"
