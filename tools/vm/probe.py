"""Collect boot times, memory use and unit states from a guest without logging in.

A login uses several megabytes, which would distort the memory measurement. Instead, a udev rule is
passed in as a systemd credential (`udev.rules.*`, see systemd-udev-load-credentials.service). The
rule fires when the loopback interface appears, which happens on every boot, and starts a timer.
Some seconds after the boot has finished, the timer runs a script, which is another credential. The
script writes a report to the second serial port. The image needs no support for any of this.

The rule uses systemctl rather than systemd-run, because D-Bus is not available that early. It
embeds the unit files, because programs run by udev cannot read credentials.
"""

import base64
import re
from collections.abc import Mapping
from dataclasses import dataclass

from services.lib.release import architectures
from services.lib.release.architectures import Architecture
from tools.vm.lines import Line
from tools.vm.spec import Credential

PORT = "/dev/ttyS1"
_PORTS = {architectures.X86_64: PORT, architectures.ARM64: "/dev/ttyAMA1"}
BEGIN = "STRAKE-BEGIN"
END = "STRAKE-END"
_SCRIPT_NAME = "strake.probe"
_CREDENTIALS = "/run/credentials/@system"

# Read the memory figures first, before the other commands allocate any memory.
SCRIPT = f"""\
read up rest </proc/uptime
echo {BEGIN}
echo "uptime=$up"
while read name value unit; do
  case $name in MemTotal:|MemAvailable:) echo "${{name%:}}=$value" ;; esac
done </proc/meminfo
echo "state=$(systemctl is-system-running --wait)"
echo "userspace=$(systemctl show -p UserspaceTimestampMonotonic --value)"
echo "finished=$(systemctl show -p FinishTimestampMonotonic --value)"
systemctl --failed --plain --no-legend --no-pager | while read unit rest; do
  echo "failed=$unit"
done
# A unit that systemd drops to break an ordering cycle never starts, but is not marked as failed.
journalctl -b -q -o cat -t systemd | grep -o '[^ ]*/start deleted to break' | sort -u |
  while IFS=/ read unit rest; do
    systemctl -q is-active -- "$unit" || echo "failed=$unit"
  done
echo "preinit=$(dmesg | grep -m1 'as init process' | tr -d '[]' | sed 's/^ *//;s/ .*//')"
while IFS='=' read key value; do
  [ "$key" = IMAGE_VERSION ] && echo "version=$value"
done </etc/os-release
echo {END}
"""


@dataclass(frozen=True, slots=True)
class GuestReport:
    """The guest's measurements. Times are seconds since kernel start, and memory is in KiB.

    Attributes:
        state: the output of `systemctl is-system-running`.
        userspace, finished: when systemd started, and when the boot had finished.
        preinit: when the kernel started its first process, or None if its log does not say.
    """

    uptime: float
    memory_total: int
    memory_available: int
    state: str
    failed_units: tuple[str, ...]
    userspace: float
    finished: float
    preinit: float | None
    version: str


def credentials(
    settle: int, architecture: Architecture = architectures.DEFAULT
) -> tuple[Credential, ...]:
    """Return the credentials that make the guest report `settle` seconds after it has booted."""
    service = f"""\
[Unit]
Description=Report to the host
[Service]
ExecStart=/bin/sh {_CREDENTIALS}/{_SCRIPT_NAME}
StandardOutput=file:{_PORTS[architecture]}
"""
    timer = f"""\
[Unit]
Description=Report to the host when the boot has settled
After=multi-user.target
[Timer]
OnActiveSec={settle}s
AccuracySec=100ms
"""
    commands = (
        "cd /run/systemd/system",
        f"{_print_command(service)} >strake-probe.service",
        f"{_print_command(timer)} >strake-probe.timer",
        "systemctl --no-block start strake-probe.timer",
    )
    run = f"/bin/sh -c '{'; '.join(commands)}'"
    rule = f'ACTION=="add", SUBSYSTEM=="net", KERNEL=="lo", RUN+="{run}"\n'
    return (
        Credential(_SCRIPT_NAME, SCRIPT.encode()),
        Credential("udev.rules.90-strake-probe", rule.encode()),
    )


def _print_command(text: str) -> str:
    """Return a shell command that prints `text`. Base64 hides `$` and `%` from udev."""
    return f"echo {base64.b64encode(text.encode()).decode()} | base64 -d"


def parse(text: str) -> GuestReport:
    """Parse the output of the probe script.

    Raises:
        ValueError: the report is incomplete or malformed.
    """
    body = re.search(f"{BEGIN}\n(.*?)\n?{END}", text, re.DOTALL)
    if body is None:
        raise ValueError("the guest's report is incomplete")
    assignments = (line.partition("=") for line in body.group(1).splitlines() if "=" in line)
    pairs = [(key, value) for key, _, value in assignments]
    values: Mapping[str, str] = dict(pairs)
    try:
        return GuestReport(
            uptime=float(values["uptime"]),
            memory_total=int(values["MemTotal"]),
            memory_available=int(values["MemAvailable"]),
            state=values["state"],
            failed_units=tuple(sorted(value for key, value in pairs if key == "failed")),
            userspace=int(values["userspace"]) / 1e6,
            finished=int(values["finished"]) / 1e6,
            preinit=float(values["preinit"]) if values.get("preinit") else None,
            version=values.get("version", "").strip('"'),
        )
    except KeyError as error:
        raise ValueError(f"the guest's report lacks {error}") from error


def kernel_start(lines: tuple[Line, ...], report: GuestReport) -> float:
    """Return the time at which the guest's kernel started, in seconds since power-on.

    It is the arrival time of the `uptime=` line minus the uptime in that line.
    """
    arrival = next((line.at for line in lines if line.text.startswith("uptime=")), report.uptime)
    return arrival - report.uptime
