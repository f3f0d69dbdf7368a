"""The instructions that change only the configuration of an image."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping

from tools.containerfile import words
from tools.containerfile.errors import ContainerfileError
from tools.containerfile.stage import Stage
from tools.containerfile.syntax import Instruction, json_form

_PORTS = re.compile(r"(\d{1,5})(?:-(\d{1,5}))?(?:/(tcp|udp|sctp))?")
_MAX_PORT = 65535
_DURATION = re.compile(r"(\d+(?:\.\d+)?)(ms|s|m|h)")
_NANOSECONDS = {"ms": 10**6, "s": 10**9, "m": 60 * 10**9, "h": 3600 * 10**9}


def command_line(stage: Stage, text: str) -> list[str]:
    """Return the arguments of a command in JSON form or in shell form."""
    listed = json_form(text)
    return [*stage.shell, text] if listed is None else listed


def _pairs(stage: Stage, instruction: Instruction) -> dict[str, str]:
    """Parse `NAME=VALUE ...`, or the older form `NAME VALUE`."""
    first, *others = words.split(instruction.text)
    if "=" not in first and others:
        return {stage.expand(first): stage.expand(instruction.text[len(first) :].strip())}
    pairs = [word.partition("=") for word in (first, *others)]
    for key, equals, _ in pairs:
        if not key or not equals:
            raise ContainerfileError(f"{instruction.name} needs NAME=VALUE, not {key}{equals}")
    return {stage.expand(key): stage.expand(value) for key, _, value in pairs}


def _extend(stage: Stage, key: str, entries: Mapping[str, object]) -> None:
    stage.settings[key] = {**(stage.settings.get(key) or {}), **entries}


def _env(stage: Stage, instruction: Instruction) -> None:
    merged = stage.environment | _pairs(stage, instruction)
    stage.settings["Env"] = [f"{key}={value}" for key, value in merged.items()]


def _cmd(stage: Stage, instruction: Instruction) -> None:
    stage.settings["Cmd"] = command_line(stage, instruction.text)
    stage.has_own_command = True


def _entrypoint(stage: Stage, instruction: Instruction) -> None:
    stage.settings["Entrypoint"] = command_line(stage, instruction.text)
    if not stage.has_own_command:  # As in Docker, ENTRYPOINT drops the base image's CMD.
        stage.settings.pop("Cmd", None)


def _shell(stage: Stage, instruction: Instruction) -> None:
    if not (shell := json_form(instruction.text)):
        raise ContainerfileError("SHELL needs a JSON array", 'write SHELL ["/bin/bash", "-c"]')
    stage.settings["Shell"] = shell


def _expose(stage: Stage, instruction: Instruction) -> None:
    for word in stage.expand(instruction.text).lower().split():
        ports, protocol = _port_range(word)
        _extend(stage, "ExposedPorts", {f"{port}/{protocol}": {} for port in ports})


def _port_range(word: str) -> tuple[range, str]:
    """Return the ports and the protocol of a word such as `8000-8009/udp`."""
    if match := _PORTS.fullmatch(word):
        first = int(match[1])
        last = int(match[2] or match[1])
        if 0 < first <= last <= _MAX_PORT:
            return range(first, last + 1), match[3] or "tcp"
    raise ContainerfileError(f"{word} is not a port", "write 80, 53/udp or 8000-8009")


def _volume(stage: Stage, instruction: Instruction) -> None:
    paths = json_form(instruction.text) or words.split(instruction.text)
    _extend(stage, "Volumes", {stage.expand(path): {} for path in paths})


def _healthcheck(stage: Stage, instruction: Instruction) -> None:
    kind, *rest = instruction.text.split(maxsplit=1)
    if kind.upper() == "CMD" and rest:
        (command,) = rest
        listed = json_form(command)
        test = ["CMD", *listed] if listed else ["CMD-SHELL", command]
    elif kind.upper() == "NONE" and not rest:
        test = ["NONE"]
    else:
        raise ContainerfileError("HEALTHCHECK needs CMD and a command, or NONE")
    check: dict[str, object] = {"Test": test}
    for name, value in instruction.flags:
        key = name.title().replace("-", "")  # start-period becomes StartPeriod.
        check[key] = _quantity(name, value)
    stage.settings["Healthcheck"] = check


def _quantity(flag: str, value: str) -> int:
    """Return the number of retries, or for any other flag a duration in nanoseconds."""
    if flag == "retries" and value.isdecimal():
        return int(value)
    is_duration = value and not _DURATION.sub("", value)
    if flag == "retries" or not is_duration:
        example = "3" if flag == "retries" else "1m30s"
        raise ContainerfileError(f"--{flag}={value} is not valid", f"write --{flag}={example}")
    return sum(int(float(count) * _NANOSECONDS[unit]) for count, unit in _DURATION.findall(value))


INSTRUCTIONS: Mapping[str, Callable[[Stage, Instruction], None]] = {
    "CMD": _cmd,
    "ENTRYPOINT": _entrypoint,
    "ENV": _env,
    "EXPOSE": _expose,
    "HEALTHCHECK": _healthcheck,
    "LABEL": lambda stage, line: _extend(stage, "Labels", _pairs(stage, line)),
    "MAINTAINER": lambda stage, line: _extend(stage, "Labels", {"maintainer": line.text}),
    "SHELL": _shell,
    "STOPSIGNAL": lambda stage, line: stage.settings.update(StopSignal=stage.expand(line.text)),
    "USER": lambda stage, line: stage.settings.update(User=stage.expand(line.text)),
    "VOLUME": _volume,
}
