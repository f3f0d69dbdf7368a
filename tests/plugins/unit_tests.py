"""A pytest plugin that makes a run independent of who starts it, and on which host.

Every test gets the umask 022. Unit tests also run without privileges, and with only locked
programs; see build-support/ordinary_user.py. Pants starts them that way. Under plain pytest, this
plugin starts pytest again through that script, unless the run has tests from tests/checks.toml.

`STRAKE_TEST_KIND=e2e` keeps the user's privileges and programs, for a lab test that is not in the
table yet.
"""

from __future__ import annotations

import os
import sys
import tomllib
from collections.abc import Iterable
from pathlib import Path

import pytest

KIND_VARIABLE = "STRAKE_TEST_KIND"
_ROOT = Path(__file__).resolve().parents[2]
_TABLE = _ROOT / "tests/checks.toml"


def are_unit_tests(paths: Iterable[Path], root: Path, listed: Iterable[str]) -> bool:
    """Return whether these files and directories have only unit tests of the tree at `root`."""
    others = [root / file for file in listed]
    return all(
        path.is_relative_to(root) and not any(file.is_relative_to(path) for file in others)
        for path in paths
    )


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config: pytest.Config) -> None:
    """Set the umask, and start again as an ordinary user if these are unit tests."""
    os.umask(0o022)
    if KIND_VARIABLE in os.environ or not _can_restart():
        return
    checks = tomllib.loads(_TABLE.read_text("utf-8"))["check"]
    paths = [Path(argument.partition("::")[0]).resolve() for argument in config.args]
    if not are_unit_tests(paths, _ROOT, (f for check in checks for f in check.get("tests", ()))):
        return
    # Under Pants, no test gets here, so none needs to depend on this module.
    from tests.runner import unit_programs  # pants: no-infer-dep

    launcher = [sys.executable, "-I", str(_ROOT / unit_programs.LAUNCHER)]
    argv = [*launcher, str(unit_programs.tree(_ROOT)), sys.executable, *sys.orig_argv[1:]]
    if capture := config.pluginmanager.get_plugin("capturemanager"):
        capture.stop_global_capturing()
    os.execv(argv[0], argv)


def _can_restart() -> bool:
    """Return False in an editor's debugger, and for a run under the Python of the system image."""
    is_debugged = "pydevd" in sys.modules
    return _TABLE.is_file() and not is_debugged and "/strake/cpython/" in sys.base_prefix
