"""Open what released versions stored: their data with this tree, their disks with the subject."""

import os
from collections.abc import Iterable
from pathlib import Path

from release.contents.artifacts import DEFAULT_BRAND
from services.lib.errors import StrakeError
from tests.compatibility.released import suite
from tests.compatibility.released.machines import published
from tests.harness.scenario.context import Context
from tests.harness.under_test import IMAGE, NotApplicable, PublishedSubject


def require_same_brand(context: Context) -> None:
    """Raise NotApplicable if the subject is a release of another brand than the samples."""
    subject = context.subject
    if isinstance(subject, PublishedSubject) and subject.brand_id != DEFAULT_BRAND:
        raise NotApplicable(f"the samples are from {DEFAULT_BRAND}, and {subject} is another brand")


def run(context: Context, samples: Path, *, machines: bool) -> None:
    """Check every sample in a directory, even after one has failed. `machines` boots the disks."""

    def report(results: Iterable[suite.Result]) -> None:
        for sample, result in results:
            name = str(sample.relative_to(samples))
            if isinstance(result, StrakeError):
                context.show(f"FAILED  {name}: {result.render()}")
                context.record_failure(name)
            else:
                context.show(f"ok      {name}: {result}")

    with_builds = suite.lab_checks(samples, context.lab)
    report(suite.run_side_by_side(with_builds, suite.data_checks(samples)))
    if machines:
        report(suite.run_checks(suite.agent_checks(samples)))
        image = context.subject.outputs(IMAGE)
        with published(image, context.keys, context.programs, context.work) as target:
            checks = suite.machine_checks(samples, target)
            # Two cores for each guest: released units have time limits that we cannot raise.
            jobs = min(len(checks), max(1, len(os.sched_getaffinity(0)) // 2))
            report(suite.run_checks(checks, jobs))
