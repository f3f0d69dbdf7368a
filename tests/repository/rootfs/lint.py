"""Linter for the root file system overlay. Each check yields one line per problem."""

import posixpath
import re
import shlex
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from services.lib.systemd import unit_file

UNITS = "usr/lib/systemd/system/"
PRESETS = "usr/lib/systemd/system-preset/"
SYSUSERS = "usr/lib/sysusers.d/"
TMPFILES = "usr/lib/tmpfiles.d/"
SYSCTL = "usr/lib/sysctl.d/"

_SECTIONS = {
    "service": {"Unit", "Service", "Install"},
    "socket": {"Unit", "Socket", "Install"},
    "path": {"Unit", "Path", "Install"},
    "timer": {"Unit", "Timer", "Install"},
    "slice": {"Unit", "Slice", "Install"},
    "scope": {"Unit", "Scope"},
    "target": {"Unit", "Install"},
    "mount": {"Unit", "Mount", "Install"},
    "automount": {"Unit", "Automount", "Install"},
    "network": {"Match", "Link", "Network", "DHCPv4", "DHCPv6", "DHCPServer"},
    "link": {"Match", "Link"},
}
_TMPFILES_TYPE = re.compile(r"[fwdDevqQpLcbCxXrRzZtThHaA][+!?=~^$-]*")
_IMPORTED = {"login.motd", "login.issue", "network.hosts", "ssh.authorized_keys.root"}
"""Credentials that systemd-tmpfiles-setup.service imports by default."""


@dataclass(frozen=True, slots=True)
class File:
    """The contents and the executable bit of an overlay file."""

    text: str
    executable: bool


Overlay = Mapping[str, File]
"""Overlay files, keyed by their path relative to the root."""


def load(directory: Path) -> dict[str, File]:
    """Read all files under `directory`. Every file must be UTF-8 text."""
    return {
        path.relative_to(directory).as_posix(): File(
            path.read_text(encoding="utf-8"), bool(path.stat().st_mode & 0o100)
        )
        for path in sorted(directory.rglob("*"))
        if path.is_file()
    }


def lint(overlay: Overlay) -> list[str]:
    """Run all checks and return the problems, sorted."""
    checks = (
        check_executables,
        check_units,
        check_presets,
        check_sysusers,
        check_tmpfiles,
        check_sysctls,
    )
    return sorted(line for check in checks for line in check(overlay))


def check_executables(overlay: Overlay) -> Iterator[str]:
    """Check that a file is executable if and only if it starts with a shebang."""
    for path, file in overlay.items():
        if file.text.startswith("#!") != file.executable:
            yield f"{path}: the executable bit does not match the presence of a shebang"


def check_units(overlay: Overlay) -> Iterator[str]:
    """Check the syntax of unit files, and that the overlay programs and units they name exist."""
    for path, file in _unit_files(overlay):
        kind = _unit_name(path).rpartition(".")[2]
        if kind not in _SECTIONS:
            yield f"{path}: unknown unit type"
            continue
        for section, key, value in _settings(file.text):
            if section not in _SECTIONS[kind]:
                yield f"{path}: section [{section}] is not valid for this unit type"
            if not key:
                yield f"{path}: {value!r} is not an assignment"
            if key.startswith("Exec"):
                yield from _check_exec(overlay, path, value)
            if key in {"Unit", "OnFailure", "Requires", "Wants", "After", "Before"}:
                yield from (
                    f"{path}: {key}={name}: no such unit"
                    for name in value.split()
                    if name.startswith("strake-") and UNITS + name not in overlay
                )
        if (
            ".d/" not in path
            and kind not in ("link", "network")
            and "\nDescription=" not in file.text
        ):
            yield f"{path}: missing Description="


def check_presets(overlay: Overlay) -> Iterator[str]:
    """Check that presets name existing units and cover every unit with an [Install] section."""
    covered: set[str] = set()
    for path, file in overlay.items():
        if not path.startswith(PRESETS):
            continue
        for line in _lines(file.text):
            verb, _, name = line.partition(" ")
            if verb not in {"enable", "disable"}:
                yield f"{path}: {line!r} is neither enable nor disable"
            covered.add(name)
            if name.startswith("strake-") and UNITS + name not in overlay:
                yield f"{path}: {name}: no such unit"
    for path, file in _unit_files(overlay):
        if ".d/" not in path and "\n[Install]" in file.text and _unit_name(path) not in covered:
            yield f"{path}: has an [Install] section, but no preset enables or disables it"


def check_sysusers(overlay: Overlay) -> Iterator[str]:
    """Check that every user and group in sysusers.d has a fixed, unique ID."""
    groups: dict[str, str] = {}
    names: dict[str, str] = {}
    for path, file in overlay.items():
        if not path.startswith(SYSUSERS):
            continue
        for line in _lines(file.text):
            kind, name, id_field, *_ = [*shlex.split(line), "", ""]
            by_id = groups if kind == "g" else names
            if kind == "m":
                if name not in names:
                    yield f"{path}: group member {name} is not a user"
            elif not id_field.partition(":")[0].isdigit():
                yield f"{path}: {name} has no fixed ID"
            elif by_id.setdefault(id_field.partition(":")[0], name) != name:
                first = by_id[id_field.partition(":")[0]]
                yield f"{path}: ID {id_field} is used by both {first} and {name}"
            else:
                names |= {name: name} if kind.startswith("u") else {}


def check_tmpfiles(overlay: Overlay) -> Iterator[str]:
    """Check tmpfiles.d lines for valid syntax, existing owners and imported credentials."""
    known = {
        shlex.split(line)[1]
        for path, file in overlay.items()
        if path.startswith(SYSUSERS)
        for line in _lines(file.text)
    }
    imported = _IMPORTED | {
        value
        for path, file in _unit_files(overlay)
        if "/systemd-tmpfiles-setup.service.d/" in path
        for _, key, value in _settings(file.text)
        if key == "ImportCredential"
    }
    for path, file in overlay.items():
        if not path.startswith(TMPFILES):
            continue
        for line in _lines(file.text):
            fields = [*shlex.split(line), "-", "-", "-", "-", "-"][:7]
            if not _TMPFILES_TYPE.fullmatch(fields[0]) or not fields[1].startswith("/"):
                yield f"{path}: {line!r} is not a valid tmpfiles.d line"
            for name in fields[3:5]:
                if name.lstrip(":") not in known | {"-"}:
                    yield f"{path}: {fields[1]}: unknown user or group {name}"
            if "^" in fields[0] and fields[6] not in imported:
                yield f"{path}: {fields[1]}: nothing imports the credential {fields[6]}"


def check_sysctls(overlay: Overlay) -> Iterator[str]:
    """Check that sysctl.d lines are valid and that no key is set twice."""
    seen: set[str] = set()
    for path, file in overlay.items():
        for line in _lines(file.text) if path.startswith(SYSCTL) else ():
            key, equals, value = (part.strip() for part in line.partition("="))
            if not equals or not value or not re.fullmatch(r"[a-z0-9_.]+", key):
                yield f"{path}: {line!r} is not a valid sysctl setting"
            elif key in seen:
                yield f"{path}: {key} is set twice"
            seen.add(key)


def _check_exec(overlay: Overlay, path: str, value: str) -> Iterator[str]:
    program = value.lstrip("-@:+!").partition(" ")[0].lstrip("/")
    if not program.startswith("usr/lib/strake/"):
        return
    file = overlay.get(program)
    if file is None or not file.executable:
        yield f"{path}: runs /{program}, which is not an executable in the overlay"


def _unit_files(overlay: Overlay) -> Iterator[tuple[str, File]]:
    for path, file in overlay.items():
        if path.startswith((UNITS, "usr/lib/systemd/network/")):
            yield path, file


def _unit_name(path: str) -> str:
    folder = posixpath.basename(posixpath.dirname(path))
    return folder.removesuffix(".d") if folder.endswith(".d") else posixpath.basename(path)


def _lines(text: str) -> Iterator[str]:
    for line in text.splitlines():
        if line.strip() and not line.startswith(("#", ";")):
            yield line.strip()


def _settings(text: str) -> Iterator[tuple[str, str, str]]:
    """Yield (section, key, value) for each assignment. For a malformed line, the key is empty."""
    for entry in unit_file.entries(text):
        if entry.kind is not unit_file.Kind.SECTION:
            yield entry.section, entry.key, entry.value if entry.key else entry.line
