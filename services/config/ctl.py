"""`strakectl config`: predict the result of a config, or show the result of provisioning."""

from __future__ import annotations

import argparse
import json
import os
import re
import sys
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from services.config import addresses, fetching, foreign_networks, limits, userdata
from services.config.apply import record, wipes
from services.config.apply.plan import plan
from services.config.apply.record import Outcome, Report
from services.config.apply.steps import WriteMarker
from services.config.desired import Context, DesiredState, Finding, Level, ParseResult, Remote
from services.config.errors import ConfigError
from services.config.group_config.store import Store
from services.config.machine import LocalMachine
from services.config.predict import describe, status
from services.config.predict.check import predict
from services.config.predict.installation import NewInstallation
from services.config.predict.simulation import LowerLayer
from services.config.read import MAX_FINDINGS, fetch_remote_content, read
from services.config.sources.system import System
from services.lib.cli.exits import report_errors
from services.lib.text.plural import counted

_CMDLINE = Path("/proc/cmdline")
_MAX_SEARCHED = 1 << 20
"""The part of a config in which findings are located. The search is repeated for each finding."""


@dataclass(frozen=True, slots=True)
class CheckResult:
    """The result of checking a config. `desired` is None if it cannot be parsed."""

    desired: DesiredState | None
    findings: tuple[Finding, ...]
    summary: str = ""
    """What a machine would apply, or "" if it would reject the whole config."""

    @property
    def exit_status(self) -> int:
        has_error = any(finding.level is Level.ERROR for finding in self.findings)
        return 1 if has_error or not self.summary else 0

    def lines(self) -> list[str]:
        """Return the output for people."""
        verdict = self.summary or "rejected: a machine would apply none of this config"
        return [*map(str, self.findings), verdict]

    def as_json(self, *, contents: bool = False) -> dict[str, Any]:
        """Return the output for programs. `contents` adds the texts of files and units."""
        return {
            "valid": bool(self.summary),
            "findings": [asdict(finding) for finding in self.findings],
            "summary": self.summary,
            "config": self.desired and describe.as_json(self.desired, contents=contents),
        }


def parser() -> argparse.ArgumentParser:
    """Build the argument parser."""
    root = argparse.ArgumentParser("strakectl config", allow_abbrev=False)
    commands = root.add_subparsers(dest="command", required=True)
    description = "validate a config and predict its result on this machine"
    check = commands.add_parser(
        "check", help=description, description=description, allow_abbrev=False
    )
    check.add_argument("file", type=Path, help="cloud-config, Ignition or Butane file; - for stdin")
    subject = check.add_mutually_exclusive_group()
    subject.add_argument(
        "--dry-run", action="store_true", help="also list the changes it would make on this machine"
    )
    subject.add_argument(
        "--for-install", action="store_true", help="predict for a new installation on another disk"
    )
    check.add_argument("--json", action="store_true", help="print JSON, with the parsed config")
    check.add_argument(
        "--show-contents",
        action="store_true",
        help="with --json, include the texts of files, units and scripts, which may hold secrets",
    )
    description = "show the result of provisioning on this boot"
    report = commands.add_parser(
        "status", help=description, description=description, allow_abbrev=False
    )
    report.add_argument("--json", action="store_true", help="print JSON")
    return root


def read_file(path: Path) -> bytes:
    """Read a config from a file, or for `-` from standard input. Raises ConfigError."""
    try:
        if str(path) == "-":
            return limits.read_bounded(sys.stdin.buffer)
        with path.open("rb") as file:
            return limits.read_bounded(file)
    except OSError as error:
        raise ConfigError(f"cannot read {path}: {(error.strerror or '').lower()}") from error


def check(
    data: bytes,
    machine: LowerLayer,
    context: Context,
    files: Path | None = None,
    *,
    root: Path | None = None,
) -> CheckResult:
    """Parse a config, and predict its result on a machine or on the inventory of an image.

    `files` is the directory for the local files of a Butane config. `root` is that of a machine
    whose record of wiped disks can be read.
    """
    parsed = read(data, context, _fetch, files)
    source = _searched_text(data)
    if parsed.desired is None:
        return CheckResult(None, _of_rejected(parsed, machine, source))
    used_wipes = wipes.load_for(parsed.desired, root) if root else None
    prediction = predict(parsed.desired, machine, used_wipes)
    predicted = [notice.locate(source, parsed.lines) for notice in prediction.notices]
    # If the parser and the prediction give the same message, only the prediction's is kept.
    predicted_texts = {finding.text for finding in predicted}
    findings = [*(f for f in parsed.findings if f.text not in predicted_texts), *predicted]
    summary = describe.summary(parsed.desired, source)
    if summary.endswith(": nothing") and not findings:
        text = "the config sets nothing" if source.strip() else "the config is empty"
        findings.append(Finding(Level.WARNING, 1, f"{text}, so a machine applies nothing"))
    findings.sort(key=lambda finding: finding.line)
    return CheckResult(parsed.desired, tuple(findings), "" if prediction.rejected else summary)


def _searched_text(data: bytes) -> str:
    decoded = userdata.decode(data)
    texts = (decoded.text, *(part.text for part in decoded.parts))
    return "\n".join(text[:_MAX_SEARCHED] for text in texts if text)[:_MAX_SEARCHED]


def _of_rejected(parsed: ParseResult, machine: LowerLayer, source: str) -> tuple[Finding, ...]:
    """Return the findings of a rejected config, with predictions for its valid entries.

    A prediction that only follows from an invalid entry is left out.
    """
    if parsed.remainder is None or len(parsed.findings) >= MAX_FINDINGS:
        return parsed.findings
    try:
        rest = parsed.remainder()
    except limits.LimitError as error:
        return (*parsed.findings, Finding(Level.ERROR, error.line, error.message))
    desired, network_notices = foreign_networks.adapt(rest.desired, ())
    # Leave out a notice if one of its words is the path or the name of an invalid entry.
    predicted = [
        notice.locate(source, parsed.lines)
        for notice in (*network_notices, *predict(desired, machine).notices)
        if rest.omitted.isdisjoint(re.findall(r'[^\s,:="]+', notice.text))
    ]
    findings = dict.fromkeys((*parsed.findings, *rest.findings[:MAX_FINDINGS], *predicted))
    return tuple(sorted(findings, key=lambda finding: finding.line))


def changes(desired: DesiredState, root: Path | None = None) -> tuple[str, ...]:
    """Return the dry-run output: one line per refusal, step and note. `root` is as in `check`."""
    machine = LocalMachine()
    try:
        if root:
            desired = wipes.without_used(desired, machine, wipes.load_for(desired, root))
        change_plan = plan(fetch_remote_content(desired, _fetch, machine), machine)
    except PermissionError as error:
        raise ConfigError(f"only root may read {error.filename}", "run it with sudo") from None
    except (OSError, ValueError) as error:  # a name is too long or contains a NUL byte
        return (f"refused: the config contains an invalid name: {error}",)
    refusals = [f"refused: {refusal}" for refusal in change_plan.refusals]
    if desired.first_boot_only and refusals:
        return (*refusals, "nothing would be changed")
    steps = (*change_plan.early, *change_plan.steps, *change_plan.commands, *change_plan.scripts)
    lines = [
        *refusals,
        *(str(step) for step in steps if not isinstance(step, WriteMarker)),
        *change_plan.notes,
    ]
    return tuple(lines) or ("no changes: the machine already matches the config",)


def _fetch(remote: Remote) -> bytes:
    """Download content, but do not wait for a server as a booting machine does."""
    return fetching.fetch(remote, max_retry_s=3)


def _check(args: argparse.Namespace) -> int:
    known = addresses.UNSUBSTITUTED | addresses.load_saved()
    context = Context(addresses=known, cmdline=_CMDLINE.read_text(), macs=System().renamed_macs)
    machine: LowerLayer = LocalMachine()
    if args.for_install:
        machine = NewInstallation(machine)
    root = Path("/") if os.geteuid() == 0 and not args.for_install else None
    result = check(read_file(args.file), machine, context, root=root)
    planned = changes(result.desired, root) if args.dry_run and result.desired else ()
    refusals = [line for line in planned if line.startswith("refused: ")]
    is_rejected = not result.summary
    if planned and is_rejected:
        planned = (*refusals, "nothing would be changed")
    if args.json:
        output = result.as_json(contents=args.show_contents)
        if args.dry_run:
            output["changes"] = planned
        print(json.dumps(output, indent=1))
    else:
        print(*result.lines(), *(f"  {line}" for line in planned), sep="\n")
    return 1 if refusals else result.exit_status


def status_json(report: Report, warnings: Sequence[str], failing: dict[str, str]) -> dict[str, Any]:
    """Combine the report of provisioning with the present state of what the config set up."""
    known = "\n".join((*report.findings, *report.problems))
    # A warning is `LEVEL: TEXT`, and is new if the report lacks its text.
    new = [line for line in warnings if line.partition(": ")[2] not in known]
    return {
        **asdict(report),
        "findings": [*report.findings, *new],
        "problems": [*report.problems, *failing.values()],
        "failing_units": list(failing),
    }


def status_lines(state: dict[str, Any]) -> list[str]:
    """Format the result of `status_json`. No message appears twice."""
    outcome = state["outcome"]
    headline = "applied on an earlier boot" if outcome == Outcome.APPLIED_EARLIER else outcome
    if failing := state["failing_units"]:
        verb = "is" if len(failing) == 1 else "are"
        headline += f", but {counted(len(failing), 'unit')} {verb} not working"
    details = [*state["findings"], *state["problems"]]
    shown = "\n".join(details)
    details += [note for note in state["notes"] if note not in shown]
    platform = state["platform"] or "configuration"
    lines = [f"{platform}: {headline}", *(f"  {line}" for line in dict.fromkeys(details))]
    return lines + (_cluster_lines(state["cluster"]) if "cluster" in state else [])


def cluster_json(store: Store) -> dict[str, Any]:
    """Describe the cluster's config, or return nothing if the machine has never been given one."""
    state = store.state()
    result = store.result()
    if not (state.layers or result or store.undo()):
        return {}
    last_state = result.state if result else "applied"
    return {
        "state": "applying" if store.undo() else last_state,
        "layers": [{key: layer[key] for key in ("group", "revision")} for layer in state.layers],
        "detail": result.detail if result else "",
        "notes": state.notes,
        "templates": store.template_problems() if state.templates else [],
        "paths": state.held,
    }


def _cluster_lines(cluster: dict[str, Any]) -> list[str]:
    layers = ", ".join(
        f"{layer['group']} (revision {layer['revision']})" for layer in cluster["layers"]
    )
    last = {
        "applying": "another config is being tried",
        "failed": f"the last config failed and was reverted: {cluster['detail']}",
        "postponed": f"the last config was postponed: {cluster['detail']}",
    }.get(cluster["state"])
    details = [line for line in (last, *cluster["notes"], *cluster["templates"]) if line]
    return [f"cluster: {layers or 'nothing'}", *(f"  {line}" for line in details)]


def _status(args: argparse.Namespace) -> int:
    try:
        report = record.Report.load()
        setup = status.current(LocalMachine())
        cluster = cluster_json(Store())
    except PermissionError:
        raise ConfigError(
            "only root may read the report", command="sudo strakectl config status"
        ) from None
    if report is None and setup.intent.first_boot_only:
        report = Report(outcome=Outcome.APPLIED_EARLIER)  # its source is no longer attached
    if report is None and cluster:
        report = Report()
    if report is None:
        print("null" if args.json else "no config was provided to this machine")
        return 0
    warnings = [str(notice) for notice in status.warnings(setup)]
    state = status_json(report, warnings, status.failing_units(setup))
    if cluster:
        state["cluster"] = cluster
    print(json.dumps(state, indent=1) if args.json else "\n".join(status_lines(state)))
    return 0


@report_errors()
def main(argv: Sequence[str] | None = None) -> int:
    """Run the command and return its exit status."""
    args = parser().parse_args(argv)
    return _check(args) if args.command == "check" else _status(args)


if __name__ == "__main__":
    sys.exit(main())
