"""Open what released versions stored: their data with this tree, their disks with the subject."""

from __future__ import annotations

import os
from pathlib import Path

from qa.released import suite
from qa.released.machines import published
from qa.scenarios.frame.context import Context
from qa.subject import IMAGE, NotApplicable, PublishedSubject
from release.artifacts import DEFAULT_BRAND
from services.lib.errors import StrakeError


def require_same_brand(context: Context) -> None:
    """Raise NotApplicable if the subject is a release of another brand than the samples."""
    subject = context.subject
    if isinstance(subject, PublishedSubject) and subject.brand_id != DEFAULT_BRAND:
        raise NotApplicable(f"the samples are from {DEFAULT_BRAND}, and {subject} is another brand")


def run(context: Context, samples: Path, *, machines: bool) -> None:
    """Check every sample in a directory, even after one has failed. `machines` boots the disks."""

    def run_checks(checks: list[suite.Check], jobs: int = 1) -> None:
        for sample, result in suite.run_checks(checks, jobs):
            name = str(sample.relative_to(samples))
            if isinstance(result, StrakeError):
                context.show(f"FAILED  {name}: {result.render()}")
                context.record_failure(name)
            else:
                context.show(f"ok      {name}: {result}")

    run_checks(suite.data_checks(samples))
    run_checks(suite.lab_checks(samples, context.lab))
    if machines:
        run_checks(suite.agent_checks(samples))
        image = context.subject.outputs(IMAGE)
        with published(image, context.keys, context.programs, context.work) as target:
            checks = suite.machine_checks(samples, target)
            # Two cores for each guest: released units have time limits that we cannot raise.
            run_checks(checks, min(len(checks), max(1, len(os.sched_getaffinity(0)) // 2)))
