"""Parses Butane configs into a desired state, or translates them to Ignition JSON.

The supported variants are this distribution's own, `flatcar` and `fcos`. A config is parsed,
filtered and desugared. The result is processed as an Ignition config. Findings refer to the YAML's
lines.

The parts, from top to bottom:

    document            parses the YAML, and records the line of each value
    schema              the keys of each variant and spec version
    sugar, boot_device  turn Butane's own keys into plain Ignition
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path as File
from typing import Any

from services.config import ignition
from services.config.apply import core_ids
from services.config.butane import boot_device, document, schema
from services.config.butane.document import Document
from services.config.butane.sugar import DesugaredConfig
from services.config.desired import Context, Finding, Level, ParseResult
from services.config.ignition import rules, values
from services.config.ignition.fetcher import Fetch
from services.config.ignition.report import Path, Report
from services.config.ignition.schema import SchemaFilter, Version, ordered
from services.config.limits import Budget, LimitError
from services.lib.text import yamltext

Tree = Mapping[str, Any]

_CONTAINER_LINUX_KEYS = frozenset({"docker", "etcd", "flannel", "locksmith", "networkd", "update"})
_VARIANT_HINT = "want variant: strake, version: 1.0.0"
_NO_GRUB = "there is no GRUB, and the boot loader and kernel are signed: remove grub"


@dataclass(frozen=True, slots=True)
class _Config:
    """A translated Ignition config, with a report that maps its paths to YAML lines."""

    tree: Tree
    version: Version
    report: Report
    variant: str = ""
    """It is empty if the translation has stopped early."""
    tree_lines: Mapping[str, int] = field(default_factory=dict)
    """The line of each path that comes from `storage.trees`."""


def read(
    text: str,
    context: Context,
    fetch: Fetch = ignition.no_fetch,
    *,
    files: File | None = None,
    strict: bool = False,
    budget: Budget | None = None,
) -> ParseResult:
    """Parse a Butane config into a desired state and findings.

    Args:
        fetch: downloads referenced configs, as in `ignition.read`.
        files: the directory for `local` files, or None if they are not allowed.
        strict: treat warnings as errors.

    Raises:
        LimitError: the config and its references exceed `budget`.
    """
    budget = budget or Budget()
    config, report = _translate(text, files, budget, compress=False)
    result = ignition.read_tree(config.tree, config.version, config.report, context, fetch, budget)
    if strict and result.findings and result.desired:
        report.error((), "config produced warnings, which are errors in strict mode")
        return ParseResult(None, report.findings, ignition.core_keys(config.tree))
    if not config.variant:  # The tree still has Butane's own keys, so it cannot be checked further.
        return replace(result, remainder=None)
    if desired := result.desired:
        renumber = config.variant == "flatcar" and core_ids.relies_on_flatcar(desired)
        result = replace(result, desired=replace(desired, renumber_core=renumber))
    return replace(result, lines=config.tree_lines)


def translate(text: str, files: File | None) -> tuple[str, tuple[Finding, ...]]:
    """Translate a Butane config to one line of Ignition JSON, as Butane prints it.

    Return the JSON and the findings. The JSON is "" if the config has an error. Features that this
    image does not support are not errors here, because other distributions support them.
    """
    budget = Budget()
    try:
        config, report = _translate(text, files, budget, compress=True)
        if not report.failed:
            rules.check_size(config.tree, Budget(), config.report)
            rules.check(config.tree, config.version, config.report)
    except LimitError as error:
        return "", (Finding(Level.ERROR, error.line, error.message),)
    if report.failed:
        return "", report.findings
    tree = ordered(config.tree)
    return json.dumps(tree, ensure_ascii=False, separators=(",", ":")) + "\n", report.findings


def _translate(
    text: str, files: File | None, budget: Budget, *, compress: bool
) -> tuple[_Config, Report]:
    """Translate a Butane config to an Ignition tree, which is partial if there are errors.

    The returned report and the config's share their findings. The first takes paths of the YAML,
    and the config's takes paths of the Ignition tree, which desugaring has changed.
    """
    try:
        parsed = Document(text, budget)
    except yamltext.YamlError as error:
        report = Report(lambda _: 1)
        message = f"{error.message}: {error.hint}" if error.hint else error.message
        report.add(Finding(Level.ERROR, error.line, message))
        return _Config({}, (3, 0), report), report
    report = Report(lambda path: parsed.line(_snake(path)))
    for path in parsed.duplicates:
        report.error(path, f'mapping key "{path[-1]}" already defined')
    if parsed.next_line:
        line = parsed.next_line
        report.add(Finding(Level.WARNING, line, "only the first document of the file is used"))
    variant, butane_version, version = _version(parsed.tree, report)
    spec = schema.schema_of(variant, butane_version)
    # After a duplicate key or an unknown version, discard the schema's findings: they may be wrong.
    is_readable = not report.failed
    schema_report = report if is_readable else Report(report.lines)
    schema_filter = SchemaFilter(
        spec, version, schema_report, budget, document.scalar, lambda since: _name(variant, since)
    )
    filtered = (
        schema_filter.apply(parsed.tree, "Config", ()) if isinstance(parsed.tree, dict) else {}
    )
    tree = _camel(filtered)
    for key in ("variant", "version"):
        tree.pop(key, None)
    if tree.pop("grub", None):
        report.error(("grub",), _NO_GRUB)
    origins = boot_device.desugar(tree, report)
    if not is_readable:
        return _Config(tree, version, report), report
    _check_modes(tree, report)
    result = DesugaredConfig(tree, version, files, report, budget, compress=compress)
    remapped = report.remapped(origins | result.origins)
    return _Config(result.tree, version, remapped, variant, result.tree_lines), report


def _version(tree: Any, report: Report) -> tuple[str, str, Version]:
    """Return the config's variant, its version and the matching Ignition spec version.

    If the variant or version is unknown, report an error and return the newest, so that the SSH
    keys can still be extracted.
    """
    newest = ("fcos", "1.7.0", (3, 6))
    header = {
        key: document.scalar(tree.get(key), "str") if isinstance(tree, dict) else None
        for key in ("variant", "version")
    }
    variant = header["variant"]
    version = header["version"]
    if not variant:
        kind = ""
        if isinstance(tree, dict) and _is_container_linux_config(tree):
            kind = "this is a Container Linux Config, whose keys have other names; "
        report.error((), f"error parsing variant; must be specified: {kind}{_VARIANT_HINT}")
    elif variant not in schema.VARIANTS:
        known = ", ".join(schema.VARIANTS)
        report.error(
            ("variant",),
            f"No translator exists for variant {variant} with version {version}: want {known}",
        )
    elif not version or version.count(".") != 2:
        given = f"found {version}" if version else "want version: 1.0.0"
        report.error(("version",), f"error parsing version; must be a valid semver: {given}")
    elif version not in schema.VARIANTS[variant]:
        known = ", ".join(schema.VARIANTS[variant])
        report.error(
            ("version",),
            f"No translator exists for variant {variant} with version {version}: want {known}",
        )
    else:
        return variant, version, schema.VARIANTS[variant][version]
    return newest


def _is_container_linux_config(tree: Tree) -> bool:
    return not _CONTAINER_LINUX_KEYS.isdisjoint(tree) or _uses_enable_key(tree)


def _uses_enable_key(tree: Tree) -> bool:
    """Return whether any unit uses the `enable` key of Container Linux Configs."""
    systemd = tree.get("systemd")
    units = systemd.get("units") if isinstance(systemd, dict) else None
    return isinstance(units, list) and any(
        isinstance(unit, dict) and "enable" in unit for unit in units
    )


def _name(variant: str, since: Version) -> str:
    """Return the first version of a variant that supports the Ignition spec version `since`."""
    names = (name for name, version in schema.VARIANTS[variant].items() if version >= since)
    return next(names, "a later version")


def _snake(path: Path) -> Path:
    return tuple(schema.snake(part) if isinstance(part, str) else part for part in path)


def _camel(value: Any) -> Any:
    if isinstance(value, dict):
        return {schema.camel(key): _camel(item) for key, item in value.items()}
    return [_camel(item) for item in value] if isinstance(value, list) else value


def _check_modes(tree: Tree, report: Report) -> None:
    """Warn about file modes that lack the leading zero of octal numbers."""
    storage = tree.get("storage", {})
    for key in ("directories", "files"):
        for index, node in enumerate(storage.get(key, [])):
            if values.decimal_mode(node.get("mode", 0)):
                report.warn(
                    ("storage", key, index, "mode"),
                    "unreasonable mode would be reasonable if specified in octal; remember to add "
                    f"a leading zero: 0{node['mode']}",
                )
