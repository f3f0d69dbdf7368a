"""ruff for the goals `lint`, `fix` and `fmt`.

Pants 2.17's own rules have no formatter, and omit the subcommand `check` that ruff now requires.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from pants.backend.python.lint.ruff import skip_field, subsystem
from pants.backend.python.lint.ruff.rules import RuffFixRequest, RuffLintRequest
from pants.backend.python.lint.ruff.subsystem import Ruff, RuffFieldSet
from pants.backend.python.util_rules import pex
from pants.backend.python.util_rules.pex import PexRequest, VenvPex, VenvPexProcess
from pants.core.goals.fix import FixResult
from pants.core.goals.fmt import FmtResult, FmtTargetsRequest
from pants.core.goals.lint import LintResult
from pants.core.util_rules.config_files import ConfigFiles, ConfigFilesRequest
from pants.core.util_rules.partitions import PartitionerType
from pants.core.util_rules.source_files import SourceFiles, SourceFilesRequest
from pants.engine.fs import Digest, MergeDigests, Snapshot
from pants.engine.process import FallibleProcessResult
from pants.engine.rules import Get, MultiGet, Rule, collect_rules, rule
from pants.engine.unions import UnionRule
from pants.util.logging import LogLevel
from pants.util.meta import classproperty


class RuffFormatRequest(FmtTargetsRequest):
    field_set_type = RuffFieldSet
    tool_subsystem = Ruff  # type: ignore[assignment]
    partitioner_type = PartitionerType.DEFAULT_SINGLE_PARTITION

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


@rule(desc="Lint with ruff", level=LogLevel.DEBUG)
async def ruff_lint(request: RuffLintRequest.Batch[RuffFieldSet, Any], ruff: Ruff) -> LintResult:
    sources = await Get(SourceFiles, SourceFilesRequest(one.source for one in request.elements))
    command = RuffCommand(("check", "-q", *ruff.args), sources.snapshot)
    result = await Get(FallibleProcessResult, RuffCommand, command)
    return LintResult.create(request, result, strip_chroot_path=True)


@rule(desc="Fix with ruff", level=LogLevel.DEBUG)
async def ruff_fix(request: RuffFixRequest.Batch, ruff: Ruff) -> FixResult:
    command = RuffCommand(("check", "--fix-only", *ruff.args), request.snapshot)
    result = await Get(FallibleProcessResult, RuffCommand, command)
    return await FixResult.create(request, result, strip_chroot_path=True)


@rule(desc="Format with ruff", level=LogLevel.DEBUG)
async def ruff_format(request: RuffFormatRequest.Batch) -> FmtResult:
    result = await Get(FallibleProcessResult, RuffCommand(("format", "-q"), request.snapshot))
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
