"""The instructions that change only the configuration of an image."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping

from tools.containerfile import words
from tools.containerfile.errors import ContainerfileError
from tools.containerfile.stage import Stage
from tools.containerfile.syntax import Instruction, json_form

_PORTS = re.compile(r"(\d{1,5})(?:-(\d{1,5}))?(?:/(tcp|udp|sctp))?")
_DURATION = re.compile(r"(\d+(?:\.\d+)?)(ms|s|m|h)")
_NANOSECONDS = {"ms": 10**6, "s": 10**9, "m": 60 * 10**9, "h": 3600 * 10**9}


def command_line(stage: Stage, text: str) -> list[str]:
    """Return the arguments of a command in JSON form or in shell form."""
    listed = json_form(text)
    return [*stage.shell, text] if listed is None else listed


def _pairs(stage: Stage, instruction: Instruction) -> dict[str, str]:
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
    if not stage.has_own_command:
        stage.settings.pop("Cmd", None)


def _shell(stage: Stage, instruction: Instruction) -> None:
    if not (shell := json_form(instruction.text)):
        raise ContainerfileError("SHELL needs a JSON array", 'write SHELL ["/bin/bash", "-c"]')
    stage.settings["Shell"] = shell


def _expose(stage: Stage, instruction: Instruction) -> None:
    for word in stage.expand(instruction.text).lower().split():
        match = _PORTS.fullmatch(word)
        if match is None or not 0 < int(match[1]) <= int(match[2] or match[1]) < 1 << 16:
            raise ContainerfileError(f"{word} is not a port", "write 80, 53/udp or 8000-8009")
        ports = range(int(match[1]), int(match[2] or match[1]) + 1)
        _extend(stage, "ExposedPorts", {f"{port}/{match[3] or 'tcp'}": {} for port in ports})


def _volume(stage: Stage, instruction: Instruction) -> None:
    paths = json_form(instruction.text) or words.split(instruction.text)
    _extend(stage, "Volumes", {stage.expand(path): {} for path in paths})


def _healthcheck(stage: Stage, instruction: Instruction) -> None:
    kind, command = (*instruction.text.split(None, 1), "")[:2]
    if (kind.upper(), bool(command)) not in (("CMD", True), ("NONE", False)):
        raise ContainerfileError("HEALTHCHECK needs CMD and a command, or NONE")
    listed = json_form(command)
    test = ["CMD", *listed] if listed else ["CMD-SHELL", command] if command else ["NONE"]
    check: dict[str, object] = {"Test": test}
    for name, value in instruction.flags:
        check[name.title().replace("-", "")] = _quantity(name, value)
    stage.settings["Healthcheck"] = check


def _quantity(flag: str, value: str) -> int:
    if flag == "retries" and value.isdecimal():
        return int(value)
    if flag == "retries" or not value or _DURATION.sub("", value):
        example = "3" if flag == "retries" else "1m30s"
        raise ContainerfileError(f"--{flag}={value} is not valid", f"write --{flag}={example}")
    return sum(int(float(count) * _NANOSECONDS[unit]) for count, unit in _DURATION.findall(value))


INSTRUCTIONS: Mapping[str, Callable[[Stage, Instruction], None]] = {
    "CMD": _cmd,
    "ENTRYPOINT": _entrypoint,
    "ENV": _env,
    "EXPOSE": _expose,
    "HEALTHCHECK": _healthcheck,
    "LABEL": lambda stage, each: _extend(stage, "Labels", _pairs(stage, each)),
    "MAINTAINER": lambda stage, each: _extend(stage, "Labels", {"maintainer": each.text}),
    "SHELL": _shell,
    "STOPSIGNAL": lambda stage, each: stage.settings.update(StopSignal=stage.expand(each.text)),
    "USER": lambda stage, each: stage.settings.update(User=stage.expand(each.text)),
    "VOLUME": _volume,
}
