"""ruff for the goals `lint`, `fix` and `fmt`.

Pants 2.17's own rules have no formatter, and omit the subcommand `check` that ruff now requires.

If a tool changes one file, Pants writes back all files that it gave to that tool. So `fix` and
`fmt` first find the files that would change, and take only those.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from pants.backend.python.lint.ruff import skip_field, subsystem
from pants.backend.python.lint.ruff.rules import RuffLintRequest
from pants.backend.python.lint.ruff.subsystem import Ruff, RuffFieldSet
from pants.backend.python.util_rules import pex
from pants.backend.python.util_rules.pex import PexRequest, VenvPex, VenvPexProcess
from pants.core.goals.fix import FixResult, FixTargetsRequest
from pants.core.goals.fmt import FmtResult, FmtTargetsRequest
from pants.core.goals.lint import LintResult
from pants.core.util_rules.config_files import ConfigFiles, ConfigFilesRequest
from pants.core.util_rules.partitions import Partitions
from pants.core.util_rules.source_files import SourceFiles, SourceFilesRequest
from pants.engine.fs import Digest, MergeDigests, Snapshot, SnapshotDiff
from pants.engine.process import FallibleProcessResult
from pants.engine.rules import Get, MultiGet, Rule, collect_rules, rule
from pants.engine.unions import UnionRule
from pants.util.logging import LogLevel
from pants.util.meta import classproperty

_FIX = ("check", "--fix-only")
_FORMAT = ("format", "-q")


class RuffFixRequest(FixTargetsRequest):
    field_set_type = RuffFieldSet
    tool_subsystem = Ruff  # type: ignore[assignment]

    @classproperty
    def tool_name(cls) -> str:
        return "ruff --fix"


class RuffFormatRequest(FmtTargetsRequest):
    field_set_type = RuffFieldSet
    tool_subsystem = Ruff  # type: ignore[assignment]

    @classproperty
    def tool_name(cls) -> str:
        return "ruff format"

    @classproperty
    def tool_id(cls) -> str:
        return "ruff-format"


@dataclass(frozen=True)
class RuffCommand:
    """A subcommand of ruff with its options, and the files to run it on."""

    argv: tuple[str, ...]
    snapshot: Snapshot


@rule
async def run_ruff(command: RuffCommand, ruff: Ruff) -> FallibleProcessResult:
    snapshot = command.snapshot
    program, config = await MultiGet(
        Get(VenvPex, PexRequest, ruff.to_pex_request()),
        Get(ConfigFiles, ConfigFilesRequest, ruff.config_request(snapshot.dirs)),
    )
    process = VenvPexProcess(
        program,
        argv=(*command.argv, *snapshot.files),
        input_digest=await Get(Digest, MergeDigests([snapshot.digest, config.snapshot.digest])),
        output_files=snapshot.files,
        description=f"Run ruff {command.argv[0]} on {len(snapshot.files)} files",
        level=LogLevel.DEBUG,
    )
    return await Get(FallibleProcessResult, VenvPexProcess, process)


async def _files_to_change(targets: Iterable[RuffFieldSet], ruff: Ruff) -> Partitions[str, Any]:
    """Return the files that fixing or formatting changes. A fix may need formatting in turn."""
    if ruff.skip:
        return Partitions()
    sources = await Get(SourceFiles, SourceFilesRequest(target.source for target in targets))
    changed: set[str] = set()
    for result in await MultiGet(
        Get(FallibleProcessResult, RuffCommand(argv, sources.snapshot))
        for argv in ((*_FIX, *ruff.args), _FORMAT)
    ):
        after = await Get(Snapshot, Digest, result.output_digest)
        changed.update(SnapshotDiff.from_snapshots(sources.snapshot, after).changed_files)
    return Partitions.single_partition(sorted(changed)) if changed else Partitions()


@rule
async def files_to_fix(
    request: RuffFixRequest.PartitionRequest[RuffFieldSet], ruff: Ruff
) -> Partitions[str, Any]:
    return await _files_to_change(request.field_sets, ruff)


@rule
async def files_to_format(
    request: RuffFormatRequest.PartitionRequest[RuffFieldSet], ruff: Ruff
) -> Partitions[str, Any]:
    return await _files_to_change(request.field_sets, ruff)


@rule(desc="Lint with ruff", level=LogLevel.DEBUG)
async def ruff_lint(request: RuffLintRequest.Batch[RuffFieldSet, Any], ruff: Ruff) -> LintResult:
    sources = await Get(SourceFiles, SourceFilesRequest(one.source for one in request.elements))
    command = RuffCommand(("check", "-q", *ruff.args), sources.snapshot)
    result = await Get(FallibleProcessResult, RuffCommand, command)
    return LintResult.create(request, result, strip_chroot_path=True)


@rule(desc="Fix with ruff", level=LogLevel.DEBUG)
async def ruff_fix(request: RuffFixRequest.Batch, ruff: Ruff) -> FixResult:
    command = RuffCommand((*_FIX, *ruff.args), request.snapshot)
    result = await Get(FallibleProcessResult, RuffCommand, command)
    return await FixResult.create(request, result, strip_chroot_path=True)


@rule(desc="Format with ruff", level=LogLevel.DEBUG)
async def ruff_format(request: RuffFormatRequest.Batch) -> FmtResult:
    result = await Get(FallibleProcessResult, RuffCommand(_FORMAT, request.snapshot))
    return await FmtResult.create(request, result, strip_chroot_path=True)


def rules() -> Iterable[Rule | UnionRule]:
    return [
        *collect_rules(),
        *RuffLintRequest.rules(),
        *RuffFixRequest.rules(),
        *RuffFormatRequest.rules(),
        *skip_field.rules(),
        *subsystem.rules(),
        *pex.rules(),
    ]
