"""Run ShellCheck and ESLint. Each is downloaded into the cache on first use."""

from collections.abc import Sequence
from functools import partial
from pathlib import Path

from services.lib.proc import Completed, run
from tools.buildsystem import npm
from tools.buildsystem.cache import content_key, create_once
from tools.debian import lock, toolstree
from tools.debian.launchers import launchers
from tools.workspace import cache_dir, store_dir

_SHELLCHECK_LOCK = Path(__file__).resolve().parents[2] / "3rdparty/debian/shellcheck.lock"
_ESLINT_PROJECT = Path(__file__).with_name("eslint")
_ESLINT_CONFIG = "eslint.config.mjs"
_TIMEOUT_S = 600.0


def shellcheck(files: Sequence[Path]) -> Completed:
    """Lint shell scripts. Raises StrakeError if ShellCheck cannot be installed."""
    packages = lock.load(_SHELLCHECK_LOCK).subset("shellcheck")
    programs = launchers(toolstree.materialise(packages, store_dir()), store_dir())
    # SC1091 reports a sourced file that is missing. Ours name paths of the image.
    options = ("--norc", "--format=gcc", "--exclude=SC1091")
    return run([programs / "shellcheck", *options, "--", *files], check=False, timeout=_TIMEOUT_S)


def eslint(files: Sequence[Path]) -> Completed:
    """Lint JavaScript files. Raises StrakeError if ESLint cannot be installed."""
    inputs = (_ESLINT_PROJECT / name for name in ("package-lock.json", _ESLINT_CONFIG))
    installed = cache_dir() / "eslint" / content_key(path.read_bytes() for path in inputs)
    create_once(installed, partial(npm.npm_packages, _ESLINT_PROJECT))
    program = installed / "node_modules/eslint/bin/eslint.js"
    options = (f"--config={installed / _ESLINT_CONFIG}", "--max-warnings=0")
    return npm.node(program, *options, "--", *files, timeout=_TIMEOUT_S)
