"""Cut a release: everything from a git commit to a published release.

    choose version → commit version → build → stage → check → qualify → sign → verify → publish

Clients see nothing until the last step, which is a single atomic rename (`release.repository`). If
an earlier step fails, the repository is unchanged and the staging directory is removed. Build
results stay cached, so a retry is fast. A lock makes a second, concurrent cut fail.

The parts, from top to bottom:

    cut              runs the steps in order
    signatures       verifies the cut's own signatures
    slot_size        refuses a release that may not fit the root slots of the oldest machines
    push             pushes the cut's commits before it publishes
    stage            manages the staging directory
    checks, modules  the checks that run before signing; the check for unused Python modules
    boot             boots a disk image, for the check `boot`
    architectures    lists each architecture's packages, for the release's manifest
    secureboot       signs EFI binaries with a Secure Boot key that is not committed
"""

from release.workflows.cut.checks import CHECKS
from release.workflows.cut.cut import (
    CutError,
    Request,
    Result,
    SideEffects,
    cut,
    published_versions,
)

__all__ = [
    "CHECKS",
    "CutError",
    "Request",
    "Result",
    "SideEffects",
    "cut",
    "published_versions",
]
