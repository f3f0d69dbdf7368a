"""Finds commands whose program exists, but whose operands mean something else on this system."""

from __future__ import annotations

import re
from collections.abc import Iterator

from services.config.notice import Notice, about_file
from services.config.predict.setup import ProvisionedMachine

_EDITS = re.compile(r"\bsed [^\n]*|(?:>> ?|\btee -a )/etc/ssh/sshd_config(?![.\w])")
_IN_PLACE = re.compile(r"^(?!sed)| -\w*i| --in-place")
"""Picks out the matches of `_EDITS` that change a file: all but `sed` without -i."""
_THE_SAME_EVERYWHERE = ("/etc/environment", "/etc/fstab", "/etc/hostname", "/etc/hosts")
_STARTS = re.compile(
    r"\bsystemctl (?:--(?!user)\S+ )*(?:start|restart|reload|enable) (?:--\S+ )*"
    r"(\w[\w.-]*+)(?![@$%\\])"
)
_DIFFERENCES = {
    r"\buseradd (?![^;&|\n]*(?<!\S)(?:-\w*[mMr]|--system|--(?:no-)?create-home))": (
        "creates no home here: add -m"
    ),
    r"\bchown [^;&|\n]*:nobody\b": "fails: the group of nobody is named nogroup",
    r"\bsystemctl reload sshd?\b": "fails until a login has started sshd: use try-restart",
    r"\bsshd -[tT]\b": "fails until a login has started sshd: use sshd -G",
}


def check(path: str, code: str, setup: ProvisionedMachine) -> Iterator[Notice]:
    """Yield the problems of the shell code in the file `path`."""
    for clue, problem in _problems(code, setup):
        yield about_file(path, f"{path or 'the script'}: {problem}", clue)


def _problems(code: str, setup: ProvisionedMachine) -> Iterator[tuple[str, str]]:
    """Yield the text that shows each problem, and the message."""
    yield from _futile_edits(code, setup)
    yield from _wrong_paths(code, setup)
    yield from _missing_units(code, setup)
    # Only a Butane or Ignition config was written for Fedora's defaults.
    if setup.intent.first_boot_only:
        for pattern, problem in _DIFFERENCES.items():
            if found := re.search(pattern, code):
                yield found[0], f"`{found[0].strip()}` {problem}"


def _futile_edits(code: str, setup: ProvisionedMachine) -> Iterator[tuple[str, str]]:
    """Yield the edits of the image's files in /etc, whose lines differ from another system's."""
    machine = setup.machine
    for edit in filter(_IN_PLACE.search, _EDITS.findall(code)):
        for file in re.findall(r"(?<=[ >\"])/etc/[\w./-]+", edit):
            if machine.stat(file) and file not in (*setup.intent.paths, *_THE_SAME_EVERYWHERE):
                reason = "it has other lines here: write the whole file, or a drop-in"
                yield file, f"editing {file} may have no effect, as {reason}"


def _wrong_paths(code: str, setup: ProvisionedMachine) -> Iterator[tuple[str, str]]:
    machine = setup.machine
    for name in re.findall(r"(?<![\w=/-])(?:/usr)?/bin/([\w.-]+)", code):
        if machine.stat(f"/usr/sbin/{name}") and setup.lacks(f"/usr/bin/{name}"):
            yield name, f"{name} is in /usr/sbin here"
    for zone in re.findall(r"\btimedatectl set-timezone (\w[\w/+-]*)", code):
        if machine.is_missing(f"/usr/share/zoneinfo/{zone}"):
            yield zone, f"the time zone {zone} does not exist: use one such as America/New_York"


def _missing_units(code: str, setup: ProvisionedMachine) -> Iterator[tuple[str, str]]:
    for name in _STARTS.findall(code):
        unit = name if "." in name else f"{name}.service"
        # A script that reloads systemd, or that has the unit's path, may write the unit itself.
        is_written = "daemon-reload" in setup.words or f"/{unit}" in setup.everything
        if not (setup.units.exists(unit) or is_written or setup.extension_may_have(unit)):
            yield name, f"{unit} does not exist on this system"
