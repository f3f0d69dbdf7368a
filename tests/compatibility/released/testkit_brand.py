"""Set up a released brand so that this tree's release commands can run on it, with fake builds.

The *sample* has a brand as an earlier release left it: its files, its git history, its release
repository, and the recorded output of some commands. The programs brand*.py.in use this module.
"""

import datetime
import shutil
from collections.abc import Collection
from pathlib import Path

import pytest

from cli.commands.releases import cut
from cli.testkit import ok
from release.workflows.cut import architectures
from release.workflows.hotfix.testkit import Vendor
from tests.compatibility.released import brand, recorded

_REMOVED_FIELDS = ("floor",)


def open_brand(sample: Path, work: Path) -> Vendor:
    """Return a test vendor whose checkout and release repository are the sample's.

    The changes to modules and environment variables are never undone, so do not call this in a
    process that runs other tests.
    """
    patch = pytest.MonkeyPatch()
    vendor = Vendor.in_directory(work, patch)
    vendor.now = datetime.datetime.now(datetime.UTC)
    tree = vendor.tree
    tree.name = "acme"
    tree.overrides.clear()
    history = str(sample / "history.bundle")
    tree.git("fetch", "-q", history, "main:sample", "refs/tags/*:refs/tags/*")
    tree.git("reset", "-q", "--hard", "sample")
    shutil.copytree(sample / "tree", tree.root, dirs_exist_ok=True)
    # The sample's locks name invented packages, which the fake build lacks and no mirror has.
    patch.setattr(architectures, "image_packages", lambda *_: ())
    patch.setattr(cut, "_archive", lambda *_: None)
    patch.delenv("STRAKE_KEYS")
    patch.setenv("STRAKE_BRAND", "acme")
    patch.setenv("STRAKE_REPOSITORY", str(sample / "releases"))
    return vendor


def compare_outputs(vendor: Vendor, sample: Path, ignored: Collection[str] = ()) -> None:
    """Run each recorded command and compare its output. Commit the CI files that they rewrite."""
    for file, command in recorded.commands(sample / "expected").items():
        printed = ok(*command.partition("./strake ")[2].split()).stdout
        if file.name.startswith("ci-"):
            brand.expect_pipelines(file, printed)
        else:
            recorded.expect_output(file, printed, [*ignored, *_REMOVED_FIELDS])
    if (vendor.tree.root / ".github").exists():
        vendor.tree.git("add", ".github", ".gitlab-ci.yml")
        vendor.tree.git("commit", "--allow-empty", "-qm", "Generate the pipelines again")
