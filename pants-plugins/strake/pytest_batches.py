"""Group test files into batches, and tell `./pants test` how far a run is.

Each rule here calls the rule of Pants that it replaces. If the option `events` is set, they write
an *event* to standard error: a line with a prefix and a JSON object. tests/runner/progress.py reads
the events, and shows the progress, the failures and the verdict in place of Pants.
"""

from __future__ import annotations

import json
import sys
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import replace

from pants.backend.python.goals import pytest_runner
from pants.backend.python.goals.pytest_runner import PyTestRequest, TestMetadata
from pants.backend.python.subsystems.pytest import PythonTestFieldSet
from pants.backend.python.subsystems.setup import PythonSetup
from pants.core.goals.test import ShowOutput, TestResult, TestSubsystem
from pants.core.util_rules.partitions import Partition, Partitions
from pants.engine.fs import EMPTY_SNAPSHOT, Digest, DigestContents
from pants.engine.internals.session import RunId
from pants.engine.process import ProcessResultMetadata
from pants.engine.rules import Get, Rule, _uncacheable_rule, collect_rules, rule
from pants.option.option_types import StrOption
from pants.option.subsystem import Subsystem
from pants.util.logging import LogLevel

from strake import batching
from strake.pytest_venv import PytestVenv

REPLACED = (pytest_runner.partition_python_tests, pytest_runner.run_python_tests)
_COSTLY_TAG = "costly "
"""How the batch tags of the macro `costly_tests` begin."""
_NO_TEST_SELECTED = 5
"""An exit status of pytest."""


class PytestBatches(Subsystem):
    options_scope = "pytest-batches"
    help = "How a test run reports its progress. `./pants` sets this option."

    events = StrOption(default="", help="The prefix of events. If it is empty, none are written.")


def _write_event(prefix: str, **event: object) -> None:
    sys.stderr.write(f"{prefix}{json.dumps(event)}\n")


@_uncacheable_rule(desc="Partition Pytest", level=LogLevel.DEBUG)
async def group_into_batches(
    request: PyTestRequest.PartitionRequest[PythonTestFieldSet],
    python: PythonSetup,
    venv: PytestVenv,
    batches: PytestBatches,
) -> Partitions[PythonTestFieldSet, TestMetadata]:
    if batches.events:
        _write_event(batches.events, planned=[test.source.file_path for test in request.field_sets])
    partitions = []
    compatible: dict[TestMetadata, dict[str, PythonTestFieldSet]] = defaultdict(dict)
    for partition in await pytest_runner.partition_python_tests(request, python):
        settings = partition.metadata
        if not settings.compatability_tag:  # This file shares its process with no other.
            partitions.append(partition)
            continue
        if venv.tier == "change" and settings.compatability_tag.startswith(_COSTLY_TAG):
            settings = replace(settings, compatability_tag="unit")
        compatible[settings].update((test.source.file_path, test) for test in partition.elements)
    for settings, tests in compatible.items():
        for batch in batching.batches(tests):
            partitions.append(Partition(tuple(tests[file] for file in batch), settings))
    return Partitions(partitions)


@rule(desc="Run Pytest", level=LogLevel.DEBUG)
async def run_batch(
    batch: PyTestRequest.Batch[PythonTestFieldSet, TestMetadata],
    test: TestSubsystem,
    batches: PytestBatches,
    run_id: RunId,
) -> TestResult:
    result: TestResult = await pytest_runner.run_python_tests(batch, test)
    if not batches.events:
        return result
    reports = await Get(DigestContents, Digest, (result.xml_results or EMPTY_SNAPSHOT).digest)
    # With `-k`, most batches select no test. The run fails only if all of them select none.
    is_empty = result.exit_code == _NO_TEST_SELECTED
    status = 0 if is_empty else result.exit_code
    is_shown = test.output is ShowOutput.ALL or (test.output is ShowOutput.FAILED and status != 0)
    assert result.result_metadata is not None
    _write_event(
        batches.events,
        files=[element.source.file_path for element in batch.elements],
        status=status,
        is_empty=is_empty,
        is_cached=result.result_metadata.source(run_id) is not ProcessResultMetadata.Source.RAN,
        output=result.stdout + result.stderr if is_shown else "",
        report=reports[0].content.decode() if reports else "",
    )
    return replace(result, exit_code=status, output_setting=ShowOutput.NONE)


def rules() -> Iterable[Rule]:
    return collect_rules()
