"""Parses Ignition configs (spec 2.0 to 2.4 and 3.0 to 3.6) into a desired state.

A config is parsed, filtered to the keys of its spec version, and validated. Spec 2 is first
translated to spec 3. Referenced configs are fetched, validated the same way and merged depth first.
Only a config without errors becomes a desired state. A *tree* is a config's parsed JSON, and a
*finding* is an error, a warning or a note about it.

The parts, from top to bottom:

    unsupported  rejects the Ignition features that a read-only root and a signed kernel cannot
                 support
    convert      converts a validated spec 3 tree to a desired state
    rules        Ignition's validation rules, with the messages of its validators
    spec2        translates spec 2.0 to 2.4 to spec 3, applying the rules and defaults of spec 2
    luks         validates and converts `storage.luks`
    merge        merges a child config into its parent, as in "Config Merging" in Ignition's
                 documentation
    fetcher      fetches referenced resources with the proxies and CAs that the config specifies
    jsontext     a JSON parser that records positions, with the error messages of Go's parser, as in
                 Ignition
    kernel       validates and converts `kernelArguments`, and the add-ons among `storage.files`
    mirrored_disk
                 recognizes and validates a mirrored system disk
    raid         validates the entries of `storage.raid`, and converts them
    schema       the Ignition schema for spec 2 and spec 3, and a filter that checks a tree against
                 it
    system_disk  validates further partitions on the system disk, and a separate /var
    values       validators for single values
    content      resolves the `source` of an Ignition resource to inline bytes or to a download
    report       collects findings by config path, and maps the paths to line numbers
    unused       decides whether ignoring an unknown key would destroy data or write the wrong
                 content
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

from services.config import ssh_keys
from services.config.desired import (
    Context,
    DesiredState,
    Finding,
    Level,
    ParseResult,
    Remote,
    Transport,
    ValidRemainder,
)
from services.config.ignition import convert, jsontext, merge, rules, schema, spec2, unsupported
from services.config.ignition.fetcher import Fetch, Fetcher
from services.config.ignition.jsontext import JsonError
from services.config.ignition.report import Path, Report
from services.config.ignition.schema import Version
from services.config.limits import Budget, LimitError
from services.lib.errors import StrakeError
from services.lib.text.redaction import redact_url

Object = Mapping[str, Any]

NEWEST = {2: 4, 3: 6}
"""The newest supported minor version of each major version."""
MAX_DEPTH = 10
"""The maximum nesting depth of referenced configs."""

_INDEPENDENT_LISTS = (
    *(("storage", key) for key in ("directories", "files", "links")),
    ("passwd", "groups"),
    ("passwd", "users"),
    ("systemd", "units"),
)
"""The lists whose valid entries can be converted even if other entries have errors.

Disks, arrays and file systems are not among them, because their entries depend on each other.
"""
_VERSION = re.compile(
    r"(?P<major>\d{1,9})\.(?P<minor>\d{1,9})\.(?P<patch>\d{1,9})(?P<suffix>-[\w.-]+)?", re.ASCII
)


def no_fetch(remote: Remote) -> bytes:
    """Fail every download. This is the `Fetch` function for callers without a network."""
    raise StrakeError(f"{redact_url(remote.url)} cannot be fetched here")


def read(text: str, context: Context, fetch: Fetch, budget: Budget | None = None) -> ParseResult:
    """Parse an Ignition config into a desired state and findings.

    `fetch` downloads and decompresses referenced configs. A failed download is reported as an error
    in the config.

    Raises:
        LimitError: the config and its references exceed `budget`.
    """
    return _Parser(context, fetch, budget or Budget()).read(text)


def read_tree(
    tree: Object, version: Version, report: Report, context: Context, fetch: Fetch, budget: Budget
) -> ParseResult:
    """Process a spec 3 tree that was translated from another format."""
    return _Parser(context, fetch, budget).finish(_Config(tree, version), report)


@dataclass(frozen=True, slots=True)
class _Config:
    """A spec 2 or spec 3 config, not translated."""

    tree: Object
    version: Version


class _Parser:
    def __init__(self, context: Context, fetch: Fetch, budget: Budget) -> None:
        self._context = context
        self._fetcher = Fetcher(fetch, budget)
        self._budget = budget
        self._sources: list[str] = []
        """The URLs of the configs being processed, outermost first, to detect cycles."""

    def read(self, text: str) -> ParseResult:
        """Parse and process a JSON config."""
        # A report maps each path in the config to its line. Until the text is parsed, that is 1.
        report = Report(lambda _: 1)
        try:
            document = jsontext.parse(text, self._budget)
        except JsonError as error:
            message = f"{error.message}: {error.hint}" if error.hint else error.message
            report.add(Finding(Level.ERROR, error.line, message))
            return ParseResult(None, report.findings)
        report = Report(document.line)
        if config := self._config(document, report):
            return self.finish(config, report)
        # The config has no supported version, and is rejected. All versions define users alike, so
        # the SSH keys of `core` can still be read, and the owner can log in to see the error.
        schema_filter = schema.SchemaFilter(
            schema.SPEC_3, (3, NEWEST[3]), Report(document.line), self._budget
        )
        tree = schema_filter.apply(document.tree, "Config", ()) or {}
        return ParseResult(None, report.findings, core_keys(tree))

    def finish(self, config: _Config, report: Report) -> ParseResult:
        """Validate a config, resolve its references and convert it to a desired state."""
        # For a rejected config, the caller may call this to find further problems.
        remainder = partial(self._remainder, config, report)
        if not report.failed:
            self._check(config, report, standalone=True)
        if not report.failed:
            resolved = self._resolve_references(config, report)
            if resolved is not config and not report.failed:
                self._check_merged(resolved, report)
            config = resolved
        tree = config.tree
        if report.failed:
            return ParseResult(None, report.findings, core_keys(tree), remainder=remainder)
        if config.version < (3, 0):
            discarded = Report(report.lines)  # Validation has already reported the same findings.
            tree = spec2.fold(
                spec2.Translation(tree, config.version, discarded, standalone=True).tree
            )
        desired = convert.convert(tree, self._fetcher.transport)
        return ParseResult(desired, report.findings, core_keys(tree))

    def _remainder(self, config: _Config, report: Report) -> ValidRemainder:
        """Finish the validation of a rejected config, and convert the entries without errors.

        The result is never applied. It lets a check of the config report further problems in the
        same run. If the config refers to other configs, no entry is converted, since the others may
        change any entry.
        """
        _Parser(self._context, no_fetch, Budget())._check(config, report, standalone=True)
        tree = config.tree
        if any(tree.get("ignition", {}).get("config", {}).values()):
            text = "units, accounts and files are not checked until the configs can be merged"
            note = Finding(Level.INFO, report.lines(("ignition", "config")), text)
            return ValidRemainder(DesiredState(), (*report.findings, note), frozenset())
        if config.version < (3, 0):
            translation = spec2.Translation(tree, config.version, report, standalone=True)
            tree = translation.tree
            report = report.remapped(translation.origins)
        valid: dict[str, dict[str, list[Object]]] = {}
        omitted = set()
        for section, key in _INDEPENDENT_LISTS:
            kept = valid.setdefault(section, {}).setdefault(key, [])
            for index, entry in enumerate(tree.get(section, {}).get(key, ())):
                if report.is_faulty((section, key, index)):
                    omitted.add(entry.get("path") or entry.get("name", ""))
                else:
                    kept.append(entry)
        folded = spec2.fold(valid) if config.version < (3, 0) else valid
        desired = convert.convert(folded, Transport())
        return ValidRemainder(desired, report.findings, frozenset(omitted))

    def _config(self, document: jsontext.Document, report: Report) -> _Config | None:
        """Determine a document's spec version, and keep only the keys of that version."""
        for path in document.duplicates:
            report.warn(path, f'duplicate key "{path[-1]}": the last value is used')
        if not isinstance(document.tree, dict):
            report.error((), "config is not valid: want an object, { … }")
            return None
        if "ignitionVersion" in document.tree:  # Only spec 1 has this key.
            number = document.tree["ignitionVersion"]
            report.error(
                ("ignitionVersion",), f"unsupported config version ({number}): want 2.0.0 to 3.6.0"
            )
            return None
        version = _version(document.tree, report)
        if version is None:
            return None
        spec = schema.SPEC_3 if version >= (3, 0) else schema.SPEC_2
        tree = schema.SchemaFilter(spec, version, report, self._budget).apply(
            document.tree, "Config", ()
        )
        rules.check_decimal_modes(tree, report)
        return _Config(tree, version)

    def _check(self, config: _Config, report: Report, *, standalone: bool) -> None:
        """Validate one config. If it has `replace`, validate only the `ignition` section.

        `standalone` says that no other config refers to this one. That matters only in spec 2,
        where a file may have `"filesystem": "data"` although another config defines `data`. An
        undefined filesystem is therefore an error only in a standalone config that appends no
        others.
        """
        tree = config.tree
        references = tree.get("ignition", {}).get("config", {})
        if references.get("replace", {}).get("source"):
            tree = {"ignition": tree["ignition"]}
        rules.drop_special_bits(tree, config.version, report)
        if config.version < (3, 0):
            standalone = standalone and not references.get("append")
            translation = spec2.Translation(tree, config.version, report, standalone=standalone)
            tree = translation.tree
            report = report.remapped(translation.origins)
        rules.check_size(tree, self._budget, report)
        rules.check(tree, config.version, report)
        unsupported.check(tree, self._context.cmdline, report)

    def _resolve_references(self, config: _Config, report: Report) -> _Config:
        """Return the config merged with the configs that it refers to, or its replacement.

        Errors are added to `report`. If nothing is merged or replaced, the result is `config`
        itself.
        """
        if not self._context.is_offline:
            self._fetcher.set_transport(config.tree.get("ignition", {}), report)
        if report.failed:
            return config
        references = config.tree.get("ignition", {}).get("config", {})
        if references.get("replace", {}).get("source"):
            if self._is_left_out(references["replace"]):
                return config
            path: Path = ("ignition", "config", "replace")
            return self._load_reference(references["replace"], path, config, report) or config
        return self._merge_references(config, references, report)

    def _merge_references(self, config: _Config, references: Object, report: Report) -> _Config:
        """Merge the referenced configs into `config` in order, up to the first that has errors."""
        key = "merge" if config.version >= (3, 0) else "append"
        result = config
        for index, reference in enumerate(references.get(key, ())):
            if self._is_left_out(reference):
                continue
            path: Path = ("ignition", "config", key, index)
            other = self._load_reference(reference, path, config, report)
            if other is None:
                break
            if config.version >= (3, 0):
                newest = max(result.version, other.version)
                result = _Config(merge.merge(result.tree, other.tree), newest)
            else:
                result = _Config(spec2.append(result.tree, other.tree), result.version)
        return result

    def _is_left_out(self, reference: Object) -> bool:
        """Return whether a reference would need a download, and the caller wants none."""
        return self._context.is_offline and not reference["source"].startswith("data:")

    def _check_merged(self, config: _Config, report: Report) -> None:
        """Report errors that appear only after merging, such as a file under a symlink."""
        line = report.lines(("ignition", "config"))
        merged_report = Report(lambda _: line)
        # The size of the content was charged to the budget in the configs that it came from, so use
        # a new budget here.
        checker = _Parser(self._context, no_fetch, Budget())
        merged = _Config({**config.tree, "ignition": {}}, config.version)
        checker._check(merged, merged_report, standalone=True)
        for finding in merged_report.findings:
            if finding.level is Level.ERROR:
                report.add(
                    replace(finding, text=f"after merging the referenced configs: {finding.text}")
                )

    def _load_reference(
        self, reference: Object, path: Path, parent: _Config, report: Report
    ) -> _Config | None:
        """Fetch, validate and resolve a referenced config. Return None on error."""
        source = reference["source"]
        name = "the embedded config" if source.startswith("data:") else redact_url(source)
        if source in self._sources:
            report.error(path, f"{name} refers to itself")
            return None
        if len(self._sources) >= MAX_DEPTH:
            report.error(path, f"config references are nested deeper than {MAX_DEPTH} levels")
            return None
        try:
            document = self._fetched(reference)
        except JsonError as error:
            report.error(path, f"{name}: line {error.line}: {error.message}")
            return None
        except LimitError as error:
            raise LimitError(error.message, report.lines(path)) from error
        except StrakeError as error:
            report.error(
                path, error.message if name in error.message else f"{name}: {error.message}"
            )
            return None
        inner = Report(document.line)
        self._sources.append(source)
        line = report.lines(path)
        try:
            config = self._load_child(document, parent.version, inner)
        except LimitError as error:
            raise LimitError(error.message, line) from error
        self._sources.pop()
        for finding in inner.findings:
            report.add(
                replace(finding, line=line, text=f"{name}: line {finding.line}: {finding.text}")
            )
        return config

    def _fetched(self, reference: Object) -> jsontext.Document:
        try:
            return jsontext.parse(
                self._fetcher.content_of(reference).decode("utf-8-sig"), self._budget
            )
        except UnicodeDecodeError as error:
            raise StrakeError("config is not valid: want JSON in UTF-8") from error

    def _load_child(
        self, document: jsontext.Document, version: Version, report: Report
    ) -> _Config | None:
        """Validate and resolve a child config whose parent has `version`. Return None on error."""
        config = self._config(document, report)
        if config and config.version[0] != version[0]:
            report.error(
                ("ignition", "version"),
                "unsupported config version in a config of version {}.{}.0".format(*version),
            )
        if config and not report.failed:
            self._check(config, report, standalone=False)
        if config and not report.failed:
            config = self._resolve_references(config, report)
        return None if report.failed else config


def _version(tree: Object, report: Report) -> Version | None:
    """Return the config's spec version, or report an error and return None if it is unsupported."""
    path = ("ignition", "version")
    ignition = tree.get("ignition")
    text = ignition.get("version") if isinstance(ignition, dict) else None
    if text is None:
        report.error(
            path, 'invalid config version (couldn\'t parse): want "ignition": {"version": "3.4.0"}'
        )
        return None
    match = _VERSION.fullmatch(text) if isinstance(text, str) else None
    if not match:
        report.error(path, f"invalid config version (couldn't parse): {text}")
        return None
    version = int(match["major"]), int(match["minor"])
    # A suffix is, for example, "-experimental".
    patch = match["patch"]
    suffix = match["suffix"]
    is_known = version[0] in NEWEST and version[1] <= NEWEST[version[0]]
    if not is_known or patch != "0" or suffix:
        known = " and ".join(f"{major}.0.0 to {major}.{minor}.0" for major, minor in NEWEST.items())
        report.error(path, f"unsupported config version ({text}): want {known}")
        return None
    return version


def core_keys(tree: Object) -> tuple[str, ...]:
    """Return the valid SSH keys of `core`, which are installed even if the config is rejected."""
    return tuple(
        key
        for user in tree.get("passwd", {}).get("users", ())
        if user.get("name") == "core"
        for key in user.get("sshAuthorizedKeys", ())
        if ssh_keys.is_public_key(key)
    )
