"""`strakectl support-bundle`: an archive of the facts that somebody needs to help with a machine.

Secrets stay out in two ways. Only what is listed here is collected: no config, no unit file, no
environment, no command line, and no output of containers or of the owner's own services. What
systemd quotes of those is cut off. The result then goes through `secrets.redact`.
"""

from __future__ import annotations

import argparse
import contextlib
import datetime
import io
import json
import os
import re
import sys
import tarfile
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import BinaryIO

from services.health import secrets
from services.lib import proc
from services.lib.cli.exits import report_errors
from services.lib.errors import StrakeError
from services.lib.text.times import rfc3339

_COMMANDS = {
    "health.json": "strakectl health --json",
    "status.json": "strakectl status --json",
    "history.json": "strakectl history --json",
    "etc-changes.txt": "strakectl etc diff",
    "encryption.txt": "strakectl encryption status",
    "denials.txt": "strakectl denials",
    "disks.txt": "strakectl disk list",
    "space.txt": "df --local --output",
    "mounts.txt": "findmnt --list --output=TARGET,SOURCE,FSTYPE,VFS-OPTIONS",
    "system.txt": "tail -n+1 /etc/os-release /proc/cmdline /proc/meminfo /proc/loadavg",
    "processes.txt": "ps -eo pid,user,stat,rss,time,comm,unit",
    "boots.txt": "journalctl --list-boots",
    "network.txt": "ip address",
    "routes.txt": "ip route show table all",
    "dns.txt": "resolvectl status",
    "time.txt": "timedatectl",
    "units.txt": "systemctl show --property=Id,ActiveState,SubState,Result,NRestarts *",
    "containers.txt": "podman ps --all --format={{.Names}},{{.Image}},{{.Status}}",
}
_JOURNALS = {"journal.txt": "0", "journal-previous-boot.txt": "-1"}
_LOGGING_UNITS = re.compile(
    r"(systemd-(?!nspawn)[\w-]+(@.*)?|update-(engine(-check)?|reboot)|locksmith(d|-release)"
    r"|strake-(health|mounts|grow|journal-upload|(relabel|extensions)[\w-]*)"
    r"|etcd|fleet|flanneld|ssh|dbus(-broker)?)\.service"
)
"""Whole names, because the owner's `update-dns` and an nspawn container may log secrets."""
_LOGGING_PROGRAMS = re.compile(
    r"(systemd|sshd|dbus)[\w.-]*|etcd2?|etcd-wrapper|fleetd?|fleet-joined|flanneld|locksmithd"
    r"|update-engine|chrt|busctl|run-command|run-module|health|grow|boot-count|upload-journal"
    r"|\(udev-worker\)"
    r"|(apply|select)-extensions|strakectl|strake-.*"
)
"""The programs of those units. A drop-in can add the owner's commands, whose output stays out."""
_VERDICTS = ("healthy: /", "UNHEALTHY: /", "skipped: /")
"""The other lines of strake-health.service may be the output of the owner's checks."""
_FIELDS = "MESSAGE,MESSAGE_ID,SYSLOG_IDENTIFIER,UNIT,JOB_RESULT,_PID,_TRANSPORT,_SYSTEMD_UNIT"
_MATCHES = (
    *("_TRANSPORT=kernel", "+", "_PID=1", "+", "_SYSTEMD_SLICE=system.slice"),
    *("_SYSTEMD_SLICE=update.slice", r"_SYSTEMD_SLICE=system-systemd\x2dcryptsetup.slice"),
)
"""journalctl's filter, in which "+" means "or": the kernel, systemd, and three slices."""
_VENDOR_SERVICES = Path("/usr/lib/strake/brand-services")
"""Lists the services that a brand, a vendor's variant of the system, has added to the image."""
_VENDOR_PROGRAMS = Path("/usr/lib/strake/support.d")
_MAX_VENDOR_ENTRIES = 1000
_MAX_ENTRIES = 10_000
_TIMEOUT_S = 120
_README = """\
This archive describes one machine. It has no configs, unit files, keys or command lines, and no
output of containers or of the owner's services. Whatever looked like a secret is replaced by ***.
It does have host names, IP addresses, and the names of users, units, files and images.
"""


def journal_lines(entries: Iterable[str]) -> Iterator[str]:
    """Format the system's own entries in the output of `journalctl --output=json`."""
    for line in entries:
        try:
            entry = json.loads(line)
            time = datetime.datetime.fromtimestamp(
                int(entry["__REALTIME_TIMESTAMP"]) / 1e6, datetime.UTC
            )
        except (ValueError, KeyError):
            continue
        if message := _message(entry):
            yield f"{rfc3339(time)} {entry.get('SYSLOG_IDENTIFIER', '-')}: {message}\n"


def _message(entry: Mapping[str, object]) -> str:
    """Return what the bundle may have of a journal entry, which can be nothing."""
    message = entry.get("MESSAGE")
    if not isinstance(message, str):
        return ""
    if entry.get("_TRANSPORT") == "kernel":
        # Generators, and systemd before the journal runs, write to the kernel's log. systemd's
        # child processes have names in parentheses, such as `(sd-exec-strv)`.
        is_systemd = re.search("systemd|generator|^\\(", str(entry.get("SYSLOG_IDENTIFIER")))
        return secrets.without_quotations(message) if is_systemd else message
    if entry.get("_PID") == "1":
        return _manager_message(entry, message)
    return _service_message(entry, message)


def _manager_message(entry: Mapping[str, object], message: str) -> str:
    """Return what the bundle may have of a message from systemd, which is PID 1."""
    is_about_line = re.match(r"/[^\s:]+:\d+: ", message)  # It begins with PATH:LINE.
    # A message about a unit that begins with neither `UNIT: ` nor a place in a file is about a job,
    # as in "Started DESCRIPTION". Only the name and the result are kept, because a transient unit's
    # description is its command line.
    if "UNIT" in entry and not message.startswith(f"{entry['UNIT']}: ") and not is_about_line:
        return f"{entry['UNIT']}: {entry.get('JOB_RESULT', 'job started')}"
    return secrets.without_quotations(message)


def _service_message(entry: Mapping[str, object], message: str) -> str:
    unit = str(entry.get("_SYSTEMD_UNIT"))
    if not _LOGGING_UNITS.fullmatch(unit):
        return ""
    program = entry.get("SYSLOG_IDENTIFIER")
    if program and not _LOGGING_PROGRAMS.fullmatch(str(program)):
        return ""
    if unit == "strake-health.service" and not message.startswith(_VERDICTS):
        return ""
    return secrets.without_quotations(message) if unit.startswith("systemd-") else message


def write(output: BinaryIO, name: str, parts: Iterable[tuple[str, str]], known: list[str]) -> None:
    """Write the archive, with one directory `name`. `known` has the secrets to remove."""
    with tarfile.open(fileobj=output, mode="w|gz") as archive:
        for file, text in parts:
            data = secrets.redact(text, known).encode(errors="replace")
            member = tarfile.TarInfo(f"{name}/{file}")
            member.size = len(data)
            member.mode = 0o600
            member.mtime = int(datetime.datetime.now(datetime.UTC).timestamp())
            archive.addfile(member, io.BytesIO(data))


def _collect() -> Iterator[tuple[str, str]]:
    yield "README.txt", _README
    for file, command in _COMMANDS.items():
        yield file, _output(file, command.split())
    for file, boot in _JOURNALS.items():
        options = (f"--boot={boot}", f"--lines={_MAX_ENTRIES}", f"--output-fields={_FIELDS}")
        text = _output(file, ["journalctl", "--output=json", *options, *_MATCHES])
        yield file, "".join(journal_lines(text.split("\n"))) or "No entries.\n"
    yield from vendor_parts(_VENDOR_SERVICES, _VENDOR_PROGRAMS)


def vendor_parts(services: Path, programs: Path) -> Iterator[tuple[str, str]]:
    """Yield the logs of the services that the brand has added, and the output of its programs."""
    units = services.read_text().split() if services.exists() else []
    for unit in units:
        options = (f"--unit={unit.replace('@.', '@*.')}", f"--lines={_MAX_VENDOR_ENTRIES}")
        # systemd's messages about a unit may quote it. The main journal has them without that.
        argv = ["journalctl", "--quiet", "--output=short-iso", "--exclude-identifier=systemd"]
        if text := _output(f"vendor/{unit}.txt", [*argv, *options]):
            yield f"vendor/{unit}.txt", text
    for program in sorted(programs.glob("*")):
        yield f"vendor/{program.name}.txt", _output(f"vendor/{program.name}.txt", [str(program)])


def _output(file: str, argv: Sequence[str]) -> str:
    """Return a command's output, or its error, because the machine is probably in trouble."""
    print(f"Collecting {file}", file=sys.stderr)
    try:
        done = proc.run(argv, check=False, timeout=_TIMEOUT_S)
    except StrakeError as error:
        return f"{error.message}\n"
    return (done.stdout + done.stderr).decode(errors="replace")


def _save(path: Path, name: str, known: list[str]) -> None:
    try:
        descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    except FileExistsError:
        raise StrakeError(f"{path} exists already", "give the name of a new file") from None
    try:
        with open(descriptor, "wb") as file:
            with contextlib.suppress(KeyError, ValueError, OSError):  # so that scp can fetch it
                os.fchown(descriptor, int(os.environ["SUDO_UID"]), int(os.environ["SUDO_GID"]))
            write(file, name, _collect(), known)
    except BaseException:
        path.unlink()
        raise


@report_errors(subject="the archive")
def main(arguments: Sequence[str]) -> int:
    """Write the archive, print its path, and return the exit status."""
    parser = argparse.ArgumentParser(
        "strakectl support-bundle",
        description="Collect the machine's state and the system's logs, without secrets.",
        allow_abbrev=False,
    )
    summary = "the archive to create, or - for standard output (default: a new file in /tmp)"
    parser.add_argument("-o", "--output", metavar="FILE", help=summary)
    options = parser.parse_args(arguments)
    if os.geteuid():
        raise StrakeError("this command requires root", "run it with sudo")
    name = f"support-{os.uname().nodename}-{datetime.datetime.now(datetime.UTC):%Y%m%dT%H%M%SZ}"
    known = list(secrets.stored(Path("/")))
    if options.output == "-":
        if sys.stdout.isatty():
            raise StrakeError("an archive cannot be written to a terminal", "redirect the output")
        write(sys.stdout.buffer, name, _collect(), known)
        return 0
    path = Path(options.output or f"/tmp/{name}.tar.gz")
    _save(path, name, known)
    print("Look through the archive before you pass it on:", file=sys.stderr)
    print(path)
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
