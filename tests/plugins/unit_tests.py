"""A pytest plugin that makes a run independent of who starts it, and on which host.

Every test gets the umask 022. Unit tests also run through build-support/ordinary_user.py, which
drops root's privileges, and replaces the host's /usr with programs from locked Debian packages.

Pants starts unit tests through that script. Plain pytest does not, so this plugin replaces the
process with one that does. It skips that if the run has a file that is listed in tests/checks.toml,
the table of all tests that are not unit tests.

For an end-to-end test that is not in that table yet, set `STRAKE_TEST_KIND=e2e` to keep the user's
privileges and programs. The script sets that variable too, so pytest is restarted only once.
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
    """Return whether `paths` are all below `root`, and include no `listed` file of the table."""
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
    """Return whether the table exists, and pytest runs on the locked CPython without a debugger.

    A run under another Python, such as that of the system image, is not restarted.
    """
    is_debugged = "pydevd" in sys.modules
    return _TABLE.is_file() and not is_debugged and "/strake/cpython/" in sys.base_prefix
