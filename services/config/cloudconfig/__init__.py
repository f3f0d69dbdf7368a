"""Parses the cloud-config format of coreos-cloudinit and cloud-init into a desired state.

Address variables are substituted first. The YAML is then type-checked, and each section adds to the
desired state.

The parts, from top to bottom:

    checks                 warnings about the config as a whole
    users, passwords       accounts, groups, SSH keys and passwords
    services, units        the sections under `coreos`
    host, files, commands  the hostname and /etc/hosts; `write_files`; `bootcmd` and `runcmd`
    values                 type-checks the YAML against the schema
    hints                  suggestions for unknown keys
    keys                   the schema

A cloud-config is applied on every boot. An invalid entry is skipped and the rest is applied. If a
`write_files` entry cannot be decoded, the whole config is rejected, but the SSH keys of `core` are
still installed.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from services.config import addresses
from services.config.cloudconfig import (
    checks,
    commands,
    files,
    host,
    keys,
    services,
    units,
    users,
    values,
)
from services.config.cloudconfig.values import Record, Report
from services.config.desired import Context, DesiredState, Finding, Level, ParseResult
from services.config.limits import Budget, LimitError
from services.lib.text import yamltext

_DECISIVE_UNIT_KEYS = frozenset({"content", "drop_ins", "mask", "runtime"})
"""Without one of these, a unit would run with the wrong settings, or replace another unit file."""


def read(text: str, context: Context, budget: Budget | None = None) -> ParseResult:
    """Parse a cloud-config into a desired state and findings. Raises LimitError."""
    report = Report(budget=budget or Budget())
    text = addresses.substitute(text, context.addresses, report.remarks)
    result = _read(text, context, report)
    return ParseResult(result.desired, _sorted(report.findings + report.remarks), result.keys)


def validate(text: str) -> tuple[Finding, ...]:
    """Return the machine-independent findings that `coreos-cloudinit -validate` prints."""
    report = Report()
    try:
        _read(text, Context(), report)
    except LimitError as error:
        return (Finding(Level.ERROR, error.line, error.message),)
    return _sorted(report.findings + report.validate_only)


def _sorted(findings: list[Finding]) -> tuple[Finding, ...]:
    return tuple(sorted(findings, key=lambda finding: finding.line))


def _read(text: str, context: Context, report: Report) -> ParseResult:
    try:
        document = yamltext.parse(text, report.budget)
    except yamltext.YamlError as error:
        report.error(error.line, f"{error.message}: {error.hint}" if error.hint else error.message)
        return ParseResult(None)
    if document.next_line:
        report.remark(document.next_line, "a second YAML document starts here and is ignored")
    config = values.read(document.root, keys.CLOUD_CONFIG, report)
    _check_misplaced_keys(document.root, report)
    _check_discovery(config, report)
    host.check_switches(config, report)
    _skip_doubtful_units(config.record("coreos"), report)
    core_keys = tuple(users.keys(config.texts("ssh_authorized_keys"), report))
    try:
        desired = _desired(config, core_keys, context, report)
    except files.ContentError:
        return ParseResult(None, keys=core_keys)
    checks.check(config, text, report)
    return ParseResult(desired, keys=core_keys)


def _desired(
    config: Record, core_keys: tuple[str, ...], context: Context, report: Report
) -> DesiredState:
    """Build the desired state from a parsed config. Raises files.ContentError."""
    coreos = config.record("coreos")
    hostname = host.hostname(config, report)
    own = files.read(config, report)
    generated = [
        *services.files(coreos, report),
        *host.hosts(config, hostname or context.hostname, report),
    ]
    # A generated file replaces the config's own file of that path, but gets what it appends.
    paths = {file.path for file in generated}
    appended = [file for file in own if file.keep_existing and file.path in paths]
    others = [file for file in own if not (file.keep_existing and file.path in paths)]
    written = [*others, *generated, *appended]
    env_files = list(services.env_files(coreos, report))
    environment = addresses.environment(context.addresses)
    replaced_paths = {file.path for file in written if not file.keep_existing}
    if environment and environment.path not in replaced_paths:
        env_files.append(environment)
    accounts = users.read(config, core_keys, report)
    return DesiredState(
        hostname=hostname,
        groups=accounts.groups,
        users=accounts.users,
        passwords=accounts.passwords,
        default_user=accounts.default_user,
        files=tuple(written),
        env_files=tuple(env_files),
        units=(
            *units.read(coreos.records("units"), report),
            *services.units(coreos, report),
        ),
        scripts=tuple(commands.read(config, report)),
    )


def _skip_doubtful_units(coreos: Record, report: Report) -> None:
    """Remove the entries of `coreos.units` that cannot be carried out as they were meant."""
    understood = []
    for unit in coreos.records("units"):
        if reason := next(_unit_doubts(unit), ""):
            report.skip(unit.line, f"the unit {unit.text('name')}".strip(), reason)
        else:
            understood.append(unit)
    if "units" in coreos.values:
        coreos.values["units"] = tuple(understood)


def _unit_doubts(unit: Record) -> Iterator[str]:
    for part in (unit, *unit.records("drop_ins")):
        if "name" in part.duplicates:
            yield '"name" is given twice: is a "-" missing before the second one?'
        for unclear in part.unclear_fields.values():
            if unclear.intended in _DECISIVE_UNIT_KEYS:
                yield unclear.reason


def _check_misplaced_keys(root: yamltext.Node, report: Report) -> None:
    coreos = root.get("coreos") if isinstance(root, yamltext.Mapping) else None
    for entry in coreos.entries if isinstance(coreos, yamltext.Mapping) else ():
        if entry.key.replace("-", "_") == "write_files":
            report.info(entry.line, "write_files doesn't belong under coreos")


def _check_discovery(config: Record, report: Report) -> None:
    etcd = config.record("coreos").record("etcd")
    url = etcd.text("discovery")
    if url and not re.match(r"/|[A-Za-z][A-Za-z0-9+.-]*:", url):
        report.warning(etcd.line_of("discovery"), "discovery URL is not valid")
