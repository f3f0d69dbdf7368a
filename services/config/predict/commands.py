"""Finds units and scripts whose programs, accounts or files do not exist."""

from __future__ import annotations

import re
from collections.abc import Iterator

from services.config.notice import Notice, about_file, did_you_mean, misspelling_of
from services.config.predict import units
from services.config.predict.accounts import is_number
from services.config.predict.setup import ProvisionedMachine
from services.config.predict.units import OwnFile
from services.lib.systemd.unit_file import UnitFileLine

_PATH = ("/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin")
"""Where systemd looks for a program that is given without a directory."""
_EXEC = re.compile(r"Exec(?:Condition|Start|StartPre|StartPost|Reload|Stop|StopPost)")
_PROGRAM = re.compile(r"""(?P<prefixes>[-@:+!|]*)["']?(?P<program>[^\s"']+)""")
"""The start of a command line. The prefix `-` makes systemd ignore a failure."""
_SCRIPT = re.compile(r"(?:/\S*/)?(?:bash|sh|python3?)\s+(/[\w./-]+)(?:\s|$)")
"""A command that gives a script to an interpreter. The group is the script's path."""
_ADVICE = {
    "containerd": "it comes with the docker extension",
    "docker-compose": "install it in /opt/bin",
    "dockerd": "it comes with the docker extension",
    "rpm-ostree": "there is no package manager",
    "wget": "use curl",
}
_SYSTEMD_ACCOUNTS = ("root", "nobody")


def check(setup: ProvisionedMachine) -> Iterator[Notice]:
    """Yield the settings of the config's units that make them fail."""
    for file in units.own_files(setup):
        yield from _failing_settings(file, setup)
        yield from _second_start(file, setup)
    for path, text in setup.texts.items():
        node = setup.machine.node(path)
        is_executable = node and node.mode & 0o111
        if is_executable and (reason := interpreter_problem(text, setup)):
            yield about_file(path, f"{path} cannot run: {reason}")


def _failing_settings(file: OwnFile, setup: ProvisionedMachine) -> Iterator[Notice]:
    conditions = [entry.value for entry in file.entries if entry.key.startswith("Condition")]
    in_other_root = any(entry.key in ("RootDirectory", "RootImage") for entry in file.entries)
    for entry in file.entries:
        if not entry.value or entry.section in ("Unit", "Install") or in_other_root:
            continue
        reason = _problem(entry, file, setup)
        # With a condition on the missing path, systemd skips the unit instead.
        is_guarded = any(path.startswith("/") and path in reason for path in conditions)
        if reason and not is_guarded:
            yield file.notice(reason, entry.key)


def _problem(entry: UnitFileLine, file: OwnFile, setup: ProvisionedMachine) -> str:
    fails = f"{file.unit} fails"
    if _EXEC.fullmatch(entry.key):
        reason = _command_problem(entry.value, setup)
        return f"{fails} in {entry.key}=: {reason}" if reason else ""
    if entry.key in ("User", "Group", "SupplementaryGroups", "SocketUser", "SocketGroup"):
        is_dynamic = setup.units.values(file.unit, "Service", "DynamicUser")
        reason = "" if is_dynamic else _account_problem(entry, setup)
        return f"{fails}: {reason}" if reason else ""
    return _path_problem(entry, file, setup)


def _path_problem(entry: UnitFileLine, file: OwnFile, setup: ProvisionedMachine) -> str:
    path = entry.value
    is_literal_path = re.fullmatch("/[^%*]*", path)
    if entry.key not in ("EnvironmentFile", "WorkingDirectory") or not is_literal_path:
        return ""
    # A setting such as StateDirectory= may create the working directory.
    is_created = any(other.key.endswith("Directory") and other != entry for other in file.entries)
    if not setup.lacks(path) or (entry.key == "WorkingDirectory" and is_created):
        return ""
    return f"{file.unit} needs {path}, which this config does not write"


def _command_problem(command: str, setup: ProvisionedMachine) -> str:
    match = _PROGRAM.match(command)
    reason = ""
    if match and "-" not in match["prefixes"]:
        reason = _program_problem(match["program"], setup)
    script = _SCRIPT.match(command)
    if script and setup.lacks(script[1]):
        reason = reason or f"{script[1]} does not exist"
    return reason


def _account_problem(entry: UnitFileLine, setup: ProvisionedMachine) -> str:
    kind = "user" if "User" in entry.key else "group"
    known = setup.machine.accounts.names(kind)
    for name in entry.value.split():
        if name in known or name in _SYSTEMD_ACCOUNTS or is_number(name) or "%" in name:
            continue
        # Given a program's name, `may_create` tells whether the config's code mentions it.
        if not (setup.may_create("useradd") or setup.may_create("groupadd")):
            return f"the {kind} {name} does not exist{did_you_mean(misspelling_of(name, known))}"
    return ""


def _program_problem(program: str, setup: ProvisionedMachine) -> str:
    machine = setup.machine
    if "%" in program:
        return ""
    if program.startswith("$"):
        return f"the program cannot be a variable, such as {program}"
    if "/" in program and not program.startswith("/"):
        return f"the program {program} needs an absolute path"
    name = program.rpartition("/")[2]
    candidates = [program] if "/" in program else [f"{directory}/{name}" for directory in _PATH]
    path = next((path for path in candidates if machine.stat(path)), "")
    if not path:
        return _missing_program_problem(program, candidates, setup)
    node = machine.stat(path)
    if node and node.kind == "directory":
        return f"{program} is a directory"
    if node and not node.mode & 0o111 and not setup.may_create("chmod"):
        return f"{program} is not executable (mode {node.mode:04o}): use mode 0755"
    text = setup.texts.get(path, "")
    if text and not text.startswith("#!"):
        return f'{program} does not begin with a line such as "#!/bin/sh"'
    return ""


def _missing_program_problem(program: str, candidates: list[str], setup: ProvisionedMachine) -> str:
    machine = setup.machine
    name = program.rpartition("/")[2]
    if not all(map(setup.lacks, candidates)):
        return ""
    places = [f"{directory}/{name}" for directory in (*_PATH, "/opt/bin")]
    advice = ""
    if elsewhere := next((place for place in places if machine.stat(place)), ""):
        advice = f": use {elsewhere}"
    elif name in _ADVICE:
        advice = f": {_ADVICE[name]}"
    siblings = machine.listdir(candidates[-1].rpartition("/")[0] or "/")
    return f"{program} does not exist{advice or did_you_mean(misspelling_of(name, siblings))}"


def interpreter_problem(script: str, setup: ProvisionedMachine) -> str:
    """Return why the kernel cannot run a `#!` script, or ""."""
    line = script[:256].partition("\n")[0]
    words = line.removeprefix("#!").split()
    if not line.startswith("#!") or not words:
        return ""
    if line.endswith("\r"):
        return "its first line ends in a carriage return: use Unix line endings"
    interpreter, *arguments = words
    paths = [interpreter]
    if interpreter.endswith("/env") and arguments and not arguments[0].startswith(("-", "/")):
        interpreter = arguments[0]
        paths = [f"{directory}/{interpreter}" for directory in (*_PATH, "/opt/bin")]
    if all(map(setup.lacks, paths)):
        return f"its interpreter {interpreter} does not exist"
    return ""


def _second_start(file: OwnFile, setup: ProvisionedMachine) -> Iterator[Notice]:
    """Report a drop-in that adds an ExecStart= to the image's unit without emptying the list."""
    starts = [entry.value for entry in file.entries if entry.key == "ExecStart"]
    main = setup.units.path(setup.units.real_name(file.unit))
    only_adds = starts and "" not in starts
    if not (file.is_drop_in and only_adds and main.startswith("/usr/lib/")):
        return
    types = setup.units.values(file.unit, "Service", "Type")
    others = (setup.texts.get(path, "") for path in setup.units.sources(file.unit))
    if types and types[-1] == "oneshot":  # it may have several
        return
    # Another drop-in of the config may empty the list.
    if not any(re.search(r"(?m)^ExecStart=\s*$", other) for other in others):
        text = (
            f"{file.unit} cannot start with a second ExecStart=: put an empty ExecStart= before it"
        )
        yield file.notice(text, "ExecStart")
