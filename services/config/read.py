"""User data of whatever kind as the desired state of a machine."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import fields, replace
from pathlib import Path
from typing import Any

from services.config import addresses, userdata
from services.config.desired import Context, Desired, File, Finding, Level, Reading, Remote
from services.config.userdata import UNRECOGNISED, Kind, UserData

Fetch = Callable[[Remote], bytes]

SCRIPTS = "/run/strake/config/scripts"
"""Where scripts are, if there are several."""

_RUN_ALL = f"""#!/bin/sh
status=0
for script in {SCRIPTS}/*; do "$script" || status=1; done
exit $status
"""


def read(data: bytes, context: Context, fetch: Fetch, files: Path | None = None) -> Reading:
    """What user data asks for, and what its author should know.

    `fetch` gets configurations that an Ignition one refers to; it raises StrakeError. `files` is
    the directory with local files of a Butane config, where there may be any.
    """
    found = userdata.decode(data)
    reading = _read(found, context, fetch, files)
    return replace(reading, findings=(*found.findings, *reading.findings))


def is_once(data: bytes) -> bool:
    """Whether it is for the first start of a machine alone."""
    return userdata.decode(data).kind in _ALONE


def validate(data: bytes) -> tuple[Finding, ...]:
    """What `coreos-cloudinit -validate` says of user data."""
    found = userdata.decode(data)
    if found.kind is Kind.CLOUD_CONFIG:
        from services.config import cloudconfig

        return (*found.findings, *cloudconfig.validate(found.text))
    if found.kind in (Kind.BUTANE, Kind.CONTAINER_LINUX_CONFIG, Kind.MULTIPART):
        reason = f"{UNRECOGNISED}: this is {_NAMES[found.kind]}"
        return (Finding(Level.ERROR, 1, reason),)
    return found.findings


_ALONE = (Kind.IGNITION, Kind.BUTANE, Kind.CONTAINER_LINUX_CONFIG)
_NAMES = {
    Kind.BUTANE: "a Butane config",
    Kind.CONTAINER_LINUX_CONFIG: "a Container Linux Config",
    Kind.IGNITION: "an Ignition config",
    Kind.MULTIPART: "a multipart text",
}


def _read(found: UserData, context: Context, fetch: Fetch, files: Path | None) -> Reading:
    """The text in the hands of its reader: each is loaded only where it is needed."""
    match found.kind:
        case Kind.UNKNOWN:
            return Reading(None)
        case Kind.IGNITION:
            from services.config import ignition

            return ignition.read(found.text, context, fetch)
        case Kind.BUTANE | Kind.CONTAINER_LINUX_CONFIG:
            from services.config import butane

            return butane.read(found.text, context, fetch, files=files)
        case Kind.MULTIPART:
            return _parts(found.parts, context, fetch)
        case Kind.CLOUD_CONFIG:
            from services.config import cloudconfig

            return cloudconfig.read(found.text, context)
    return _script(found.text, context)


def _script(text: str, context: Context) -> Reading:
    """A program, or nothing: units that are there already can still ask for addresses."""
    findings: list[Finding] = []
    text = addresses.substitute(text, context.addresses, findings)
    environment = addresses.environment(context.addresses)
    desired = Desired(settings=(environment,) if environment else (), script=text or None)
    return Reading(desired, tuple(findings))


def _parts(parts: Sequence[UserData], context: Context, fetch: Fetch) -> Reading:
    """All parts that can be read, in their order."""
    states: list[Desired] = []
    findings: list[Finding] = []
    keys: list[str] = []
    for part in parts:
        findings += part.findings
        if part.kind in _ALONE:
            reason = f"{_NAMES[part.kind]} has to stand alone"
            reading = Reading(None, (Finding(Level.ERROR, 1, reason),))
        else:
            reading = _read(part, context, fetch, None)
        findings += [replace(one, text=f"{one.text} ({part.name})") for one in reading.findings]
        keys += reading.keys
        if reading.desired:
            states.append(reading.desired)
    return Reading(together(states) if states else None, tuple(findings), tuple(keys))


def together(states: Sequence[Desired]) -> Desired:
    """Several states in one: lists follow each other, of single values the last one holds."""
    result: dict[str, Any] = {}
    for field in fields(Desired):
        values = [getattr(state, field.name) for state in states]
        if isinstance(field.default, tuple):
            result[field.name] = tuple(item for value in values for item in value)
        else:
            given = [value for value in values if value != field.default]
            result[field.name] = given[-1] if given else field.default
    scripts = [state.script for state in states if state.script]
    if len(scripts) > 1:
        written = tuple(
            File(f"{SCRIPTS}/{number:03}", script.encode(), 0o700)
            for number, script in enumerate(scripts, 1)
        )
        result |= {"script": _RUN_ALL, "files": (*result["files"], *written)}
    return Desired(**result)


def resolved(desired: Desired, fetch: Fetch) -> Desired:
    """A state with its remote content fetched. Raises what `fetch` does."""

    def content(item: bytes | Remote) -> bytes:
        return fetch(item) if isinstance(item, Remote) else item

    def file(item: File) -> File:
        parts = tuple(map(content, item.append))
        return replace(item, content=content(item.content), append=parts)

    return replace(desired, files=tuple(map(file, desired.files)))
