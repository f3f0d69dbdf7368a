"""The subject of a check: the files under test, from the work tree or from a published release.

    image = Image.load(current().outputs("os/image:strake"))

Checks name files by the build targets of the default brand, whatever the brand under test.

The parts, from top to bottom:

    work_tree    builds a target when it is first asked for
    published    lays out the published files of a release like the target's outputs. It is used if
                 `STRAKE_SUBJECT` names a directory with a `subject.json`, which `./strake qualify`
                 writes
    prebuilt     takes some outputs from given directories
    base         the interface of a subject
    unpublished  derives the outputs that a release does not publish from those that it does
    errors       the errors of `tests.harness.under_test`

A check whose subject does not exist, such as the metal flavor or arm64 of a brand without it,
gets `NotApplicable`.

The test host has none of a brand's private keys. So a check takes the Secure Boot certificate from
the UKI (`secure_boot_certificate`), and file names from the release (`brand_id`).
"""

import functools
import os
from pathlib import Path

from tests.harness.under_test.base import ARM64, IMAGE, METAL, TREE, Subject
from tests.harness.under_test.errors import NotApplicable, SubjectError
from tests.harness.under_test.prebuilt import PrebuiltSubject
from tests.harness.under_test.published import PublishedSubject, load_subject
from tests.harness.under_test.work_tree import Builder, WorkTreeSubject, build_quietly

__all__ = [
    "ARM64",
    "IMAGE",
    "METAL",
    "TREE",
    "VARIABLE",
    "Builder",
    "NotApplicable",
    "PrebuiltSubject",
    "PublishedSubject",
    "Subject",
    "SubjectError",
    "WorkTreeSubject",
    "current",
]

VARIABLE = "STRAKE_SUBJECT"


def current(build: Builder = build_quietly) -> Subject:
    """Return the release that `STRAKE_SUBJECT` describes, or else the work tree.

    Args:
        build: builds a target of the work tree.

    Raises:
        SubjectError: `subject.json` is missing or invalid.
    """
    directory = os.environ.get(VARIABLE)
    return load_subject(Path(directory).absolute()) if directory else _work_tree(build)


_work_tree = functools.cache(WorkTreeSubject)
