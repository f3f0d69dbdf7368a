"""Parses user data of any format into a desired state, by dispatching to the format's parser."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import fields, replace
from pathlib import Path
from typing import Any

from services.config import addresses, downloads, foreign_networks, userdata
from services.config.desired import (
    DEFAULT_USER,
    Context,
    DesiredState,
    File,
    Finding,
    Frequency,
    Level,
    ParseResult,
    Script,
    User,
)
from services.config.downloads import Fetch
from services.config.errors import ConfigError
from services.config.limits import Budget, LimitError
from services.config.machine import MachineView
from services.config.userdata import UNRECOGNISED, Kind, UserData

MAX_FINDINGS = 200
_BOOTCMD = re.compile(r"""(?:^[ \t]*+|[{,] ?)["']?bootcmd["']?[ \t]*+:""", re.MULTILINE)

SCRIPTS = "/run/strake/config/scripts"
"""The directory for scripts, if the user data contains more than one."""

_RUN_ALL = f"""#!/bin/sh
status=0
for script in {SCRIPTS}/*; do "$script" || status=1; done
exit $status
"""


def read(data: bytes, context: Context, fetch: Fetch, files: Path | None = None) -> ParseResult:
    """Parse user data into a desired state and findings.

    `fetch` downloads the configs that an Ignition config references, and raises StrakeError on
    failure. `files` is the directory for a Butane config's local files, or None if they are not
    allowed.
    """
    user_data = userdata.decode(data)
    try:
        result = _read(user_data, context, fetch, files, Budget())
    except LimitError as error:
        return ParseResult(None, (Finding(Level.ERROR, error.line, error.message),))
    findings = (*user_data.findings, *result.findings)
    if result.desired:
        desired, notices = foreign_networks.adapt(
            result.desired, context.macs, context.generated_macs
        )
        result = replace(result, desired=desired)
        findings += tuple(notice.locate(user_data.text, result.lines) for notice in notices)
    return replace(result, findings=_abridged(findings))


def _abridged(findings: tuple[Finding, ...]) -> tuple[Finding, ...]:
    """Keep at most `MAX_FINDINGS` findings, and prefer errors."""
    if len(findings) <= MAX_FINDINGS:
        return findings
    ranked = sorted(findings, key=lambda finding: finding.level is not Level.ERROR)
    omitted = ranked[MAX_FINDINGS:]
    more = replace(omitted[0], text=f"{len(omitted)} more findings are not shown")
    return (*sorted(ranked[:MAX_FINDINGS], key=lambda finding: finding.line), more)


def is_first_boot_only(data: bytes) -> bool:
    """Return whether the user data is in a format that is applied on the first boot only."""
    return userdata.decode(data).kind in _FIRST_BOOT_KINDS


def has_boot_commands(data: bytes) -> bool:
    """Return whether the user data has a `bootcmd`, which runs only once the network is up."""
    decoded = userdata.decode(data)
    return any(
        part.kind is Kind.CLOUD_CONFIG and _BOOTCMD.search(part.text)
        for part in (decoded, *decoded.parts)
    )


def validate(data: bytes) -> tuple[Finding, ...]:
    """Return the findings that `coreos-cloudinit -validate` prints.

    Only a cloud-config is examined. Butane, a Container Linux Config and a multipart message are
    reported as unrecognized. Any other user data gets only the findings from its decoding.
    """
    user_data = userdata.decode(data)
    if user_data.kind is Kind.CLOUD_CONFIG:
        # Imported lazily, as in `_read`.
        from services.config import cloudconfig

        return (*user_data.findings, *_abridged(cloudconfig.validate(user_data.text)))
    if user_data.kind in (Kind.BUTANE, Kind.CONTAINER_LINUX_CONFIG, Kind.MULTIPART):
        reason = f"{UNRECOGNISED}: this is {_NAMES[user_data.kind]}"
        return (Finding(Level.ERROR, 1, reason),)
    return user_data.findings


_FIRST_BOOT_KINDS = (Kind.IGNITION, Kind.BUTANE, Kind.CONTAINER_LINUX_CONFIG)
_NAMES = {
    Kind.BUTANE: "a Butane config",
    Kind.CONTAINER_LINUX_CONFIG: "a Container Linux Config",
    Kind.IGNITION: "an Ignition config",
    Kind.MULTIPART: "a MIME multipart message",
}


def _read(
    user_data: UserData, context: Context, fetch: Fetch, files: Path | None, budget: Budget
) -> ParseResult:
    """Pass decoded user data to the parser for its format. Raises LimitError."""
    # The parsers are imported lazily: they are large, and a boot rarely needs more than one.
    match user_data.kind:
        case Kind.UNKNOWN:
            return ParseResult(None)
        case Kind.IGNITION:
            from services.config import ignition

            return ignition.read(user_data.text, context, fetch, budget)
        case Kind.BUTANE | Kind.CONTAINER_LINUX_CONFIG:
            from services.config import butane

            return butane.read(user_data.text, context, fetch, files=files, budget=budget)
        case Kind.MULTIPART:
            return _parts(user_data.parts, context, fetch, budget)
        case Kind.CLOUD_CONFIG:
            from services.config import cloudconfig

            return cloudconfig.read(user_data.text, context, budget)
    return _script(user_data, context)


def _script(user_data: UserData, context: Context) -> ParseResult:
    """Return the state for a script or for empty user data.

    In both cases, the machine's IP addresses are written to /etc/environment, because existing
    units may read them there.

    A script that runs at every boot goes into the state's field `script`. A script that runs only
    once, per instance or per machine, goes into the list `scripts` together with its frequency.
    """
    findings: list[Finding] = []
    text = addresses.substitute(user_data.text, context.addresses, findings)
    environment = addresses.environment(context.addresses)
    desired = DesiredState(env_files=(environment,) if environment else ())
    if user_data.frequency is Frequency.BOOT or not text:
        return ParseResult(replace(desired, script=text or None), tuple(findings))
    name = "per-instance" if user_data.frequency is Frequency.INSTANCE else "per-once"
    script = Script(name, user_data.frequency, program=text)
    return ParseResult(replace(desired, scripts=(script,)), tuple(findings))


def _parts(
    parts: Sequence[UserData], context: Context, fetch: Fetch, budget: Budget
) -> ParseResult:
    """Parse the parts of a multipart message, and merge the valid parts in order.

    A rejected part still contributes its SSH keys for `core`, so that the owner can log in. The
    result is then not `complete`, so that the keys of that part's users are not removed as stale.
    """
    states: list[DesiredState] = []
    findings: list[Finding] = []
    keys: list[str] = []
    complete = True
    for part in parts:
        findings += part.findings
        if part.kind in _FIRST_BOOT_KINDS:
            reason = f"{_NAMES[part.kind]} cannot be part of a multipart message"
            result = ParseResult(None, (Finding(Level.ERROR, 1, reason),))
        else:
            result = _read(part, context, fetch, None, budget)
        findings += [
            replace(finding, text=f"{finding.text} ({part.name})") for finding in result.findings
        ]
        keys += result.keys
        complete = complete and result.desired is not None
        if result.desired:
            states.append(result.desired)
        elif result.keys:
            states.append(DesiredState(users=(User(DEFAULT_USER, keys=result.keys),)))
    desired = merge_states(states) if states else None
    return ParseResult(desired, tuple(findings), tuple(keys), complete)


def merge_states(states: Sequence[DesiredState]) -> DesiredState:
    """Merge desired states.

    Lists are concatenated. For any other field, the last value that is not the default wins. A
    state has room for only one `script`, so several scripts become files in `SCRIPTS`, and `script`
    runs them in order.
    """
    result: dict[str, Any] = {}
    for field in fields(DesiredState):
        values = [getattr(state, field.name) for state in states]
        if isinstance(field.default, tuple):
            result[field.name] = tuple(item for value in values for item in value)
        else:
            given = [value for value in values if value != field.default]
            result[field.name] = given[-1] if given else field.default
    scripts = [state.script for state in states if state.script]
    if len(scripts) > 1:
        written = tuple(
            File(f"{SCRIPTS}/{index:03}", script.encode(), 0o700)
            for index, script in enumerate(scripts, 1)
        )
        result |= {"script": _RUN_ALL, "files": (*result["files"], *written)}
    return DesiredState(**result)


def fetch_remote_content(
    desired: DesiredState, fetch: Fetch, machine: MachineView | None = None
) -> DesiredState:
    """Replace all remote content with its bytes. Raises ConfigError if any is missing."""
    fetched = downloads.resolve(desired, fetch, machine)
    if fetched.problems:
        raise ConfigError(fetched.problems[0])
    return fetched.desired
