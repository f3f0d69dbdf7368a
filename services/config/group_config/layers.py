"""Parses the configs of a machine's groups, and merges them. A later config wins."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace

from services.config import addresses, fetching, userdata
from services.config.apply.presets import FROM_IGNITION
from services.config.desired import (
    Context,
    DesiredState,
    Directory,
    DropIn,
    File,
    Finding,
    Level,
    Link,
    Remote,
    Unit,
)
from services.config.downloads import Fetch
from services.config.group_config import rules
from services.config.group_config.templates import resources
from services.config.notice import Notice
from services.config.read import merge_states, read

_SETTINGS = "20-cloudinit.conf"
"""The drop-in for `coreos.etcd` and `coreos.fleet`. The platform's config has one of this name."""
_CLUSTER_SETTINGS = "30-cluster-config.conf"
"""The name that the cluster's drop-in gets instead, so that it overrides and does not replace."""
_MAX_SEARCHED = 1 << 20


@dataclass(frozen=True, slots=True)
class Parsed:
    """One config. `desired` is None if it cannot be parsed."""

    desired: DesiredState | None
    findings: tuple[Finding, ...]
    source: str
    """The text in which findings are located."""

    @property
    def errors(self) -> list[Finding]:
        return [finding for finding in self.findings if finding.level is Level.ERROR]

    def with_notices(self, notices: Iterable[Notice]) -> Parsed:
        """Return the config with further findings."""
        located = (notice.locate(self.source) for notice in notices)
        unique = {finding.text: finding for finding in located}
        known_texts = {finding.text for finding in self.findings}
        new = [finding for text, finding in unique.items() if text not in known_texts]
        return replace(self, findings=tuple(sorted((*self.findings, *new), key=lambda f: f.line)))


def downloader(total_s: int) -> Fetch:
    """Return a function that downloads content, and gives up after `total_s` seconds."""

    def fetch(remote: Remote) -> bytes:
        limit = min(remote.transport.total_s or total_s, total_s)
        limited = replace(remote, transport=replace(remote.transport, total_s=limit))
        return fetching.fetch(limited, max_retry_s=total_s / 10)

    return fetch


def parse(data: bytes, context: Context, fetch: Fetch) -> Parsed:
    """Parse a config for use in a cluster. Any error refuses all of it."""
    result = read(data, context, fetch)
    decoded = userdata.decode(data)
    source = "\n".join(part.text for part in (decoded, *decoded.parts) if part.text)
    findings = (*rules.disk_sections(decoded, result.desired), *result.findings)
    desired = _adapted(result.desired) if result.desired else None
    parsed = Parsed(desired, findings, source[:_MAX_SEARCHED])
    if parsed.desired is None:
        return parsed.with_notices(())  # which sorts the findings
    _, notices = resources.read(parsed.desired.files)
    return parsed.with_notices((*rules.refusals(parsed.desired), *notices))


def _adapted(desired: DesiredState) -> DesiredState:
    """Leave out what belongs to the platform's config, and allow replacing what that has written.

    Nothing is lost by replacing a file, because the original is kept.
    """
    return replace(
        desired,
        renumber_core=False,
        disks=(),
        filesystems=(),
        files=tuple(
            replace(file, overwrite=True, once=False)
            for file in desired.files
            if file.path != FROM_IGNITION
        ),
        links=tuple(replace(link, overwrite=True) for link in desired.links),
        directories=tuple(replace(directory, overwrite=True) for directory in desired.directories),
        env_files=tuple(e for e in desired.env_files if e.path != addresses.ENVIRONMENT),
    )


def merge(states: Sequence[DesiredState]) -> DesiredState:
    """Merge configs into one that has a single meaning for each path and each unit."""
    merged = merge_states(states)
    kinds: dict[str, type] = {}  # The last config that names a path decides what kind it is.
    for state in states:
        kinds |= {directory.path: Directory for directory in state.directories}
        kinds |= {file.path: File for file in state.files}
        kinds |= {link.path: Link for link in state.links}
    directories = {node.path: node for node in merged.directories if kinds[node.path] is Directory}
    links = {link.path: link for link in merged.links if kinds[link.path] is Link}
    return replace(
        merged,
        first_boot_only=False,
        directories=tuple(directories[path] for path in sorted(directories)),
        files=tuple(file for file in merged.files if kinds[file.path] is File),
        links=tuple(links.values()),
        units=_folded(merged.units),
    )


def _folded(units: Iterable[Unit]) -> tuple[Unit, ...]:
    """Return one entry for each unit in /etc and in /run, at the place of its last command."""
    result: dict[tuple[str, bool], Unit] = {}
    for unit in units:
        key = unit.name, unit.runtime
        old = result.get(key, Unit(unit.name))
        if unit.command:
            result.pop(key, None)
        result[key] = _merged_unit(old, unit)
    return tuple(result.values())


def _merged_unit(old: Unit, unit: Unit) -> Unit:
    """Merge two entries of a unit. What the later `unit` leaves open is taken from `old`.

    But an old mask is dropped if `unit` turns the unit on, and so is an old command that
    contradicts `unit`.
    """
    turns_on = unit.content or unit.enabled or unit.command not in ("", "stop")
    turns_off = unit.masked or unit.enabled is False
    cancels_old_command = turns_off or (unit.enabled and old.command == "stop")
    keeps_old_mask = unit.masked is None and not turns_on
    return replace(
        unit,
        content=old.content if unit.content is None else unit.content,
        drop_ins=_merged_drop_ins(old, unit),
        enabled=old.enabled if unit.enabled is None else unit.enabled,
        masked=old.masked if keeps_old_mask else unit.masked,
        command=unit.command or ("" if cancels_old_command else old.command),
    )


def _merged_drop_ins(old: Unit, unit: Unit) -> tuple[DropIn, ...]:
    drop_ins = {drop_in.name: drop_in.content for drop_in in old.drop_ins}
    for drop_in in unit.drop_ins:
        if unit.runtime and drop_in.name == _SETTINGS:  # these add up, setting by setting
            drop_ins[_CLUSTER_SETTINGS] = drop_ins.get(_CLUSTER_SETTINGS, "") + drop_in.content
        else:
            drop_ins[drop_in.name] = drop_in.content
    return tuple(DropIn(*entry) for entry in drop_ins.items())
