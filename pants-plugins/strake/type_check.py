"""Run mypy for `./pants check`, on the packages that are installed already.

Pants' own rule would install the default lock and Pants a second time with pex, which takes
minutes. This one runs tools/lint/type_check.py, as `./strake presubmit` does.
"""

from __future__ import annotations

from collections.abc import Iterable

from pants.backend.python.typecheck.mypy import rules as mypy_rules
from pants.backend.python.typecheck.mypy.rules import MyPyPartition, determine_python_files
from pants.backend.python.typecheck.mypy.subsystem import MyPy, MyPyConfigFile
from pants.backend.python.util_rules.python_sources import (
    PythonSourceFiles,
    PythonSourceFilesRequest,
)
from pants.core.goals.check import CheckResult
from pants.core.util_rules.source_files import SourceFiles, SourceFilesRequest
from pants.engine.addresses import Address, Addresses
from pants.engine.fs import Digest, MergeDigests
from pants.engine.process import FallibleProcessResult, Process
from pants.engine.rules import Get, MultiGet, Rule, collect_rules, rule
from pants.util.logging import LogLevel

from strake import layout
from strake.pytest_venv import PytestVenv
from strake.step import TransitiveSources, TransitiveSourcesRequest
from strake.wheels import SitePackages, SitePackagesRequest

REPLACED = (mypy_rules.mypy_typecheck_partition,)
_PROGRAM = Address("tools/lint", relative_file_path="type_check.py")
_MYPY = "_mypy"


@rule
async def check_types(
    partition: MyPyPartition, config: MyPyConfigFile, mypy: MyPy, venv: PytestVenv
) -> CheckResult:
    chosen, imported, program, packages = await MultiGet(
        Get(
            SourceFiles, SourceFilesRequest(field_set.sources for field_set in partition.field_sets)
        ),
        Get(PythonSourceFiles, PythonSourceFilesRequest(partition.root_targets.closure())),
        Get(TransitiveSources, TransitiveSourcesRequest(Addresses([_PROGRAM]))),
        Get(SitePackages, SitePackagesRequest("mypy", "3.15")),
    )
    inputs = [imported.source_files.snapshot.digest, program.digest, config.digest]
    files = determine_python_files(chosen.files)
    command = (venv.python, "-sm", "tools.lint.type_check", layout.STORE, _MYPY)
    process = Process(
        argv=(*command, *mypy.args, "--", *files),
        input_digest=await Get(Digest, MergeDigests(inputs)),
        immutable_input_digests={_MYPY: packages.digest},
        append_only_caches={"strake": layout.STORE},
        description=f"Run mypy on {len(files)} files",
        level=LogLevel.DEBUG,
    )
    result = await Get(FallibleProcessResult, Process, process)
    return CheckResult.from_fallible_process_result(
        result, partition_description=partition.description()
    )


def rules() -> Iterable[Rule]:
    return collect_rules()
