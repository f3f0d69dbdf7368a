"""Tests of build-support/cpython.py, which installs the locked CPython."""

import importlib.util
import json
import os
import subprocess
import sys
import zipfile
from pathlib import Path
from types import ModuleType
from typing import Any

from tools.debian import testkit

ROOT = Path(__file__).resolve().parents[2]


def load() -> Any:
    """Load the script by path, because it is standalone and not part of a package."""
    spec = importlib.util.spec_from_file_location("cpython", ROOT / "build-support/cpython.py")
    assert spec is not None and spec.loader is not None
    module: ModuleType = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


cpython = load()


def test_a_missing_package_prints_an_error_and_a_hint(tmp_path: Path) -> None:
    lock = tmp_path / "lock"
    lock.write_text(json.dumps({"packages": [testkit.locked("python3.9", b"x", ("a",)).as_dict()]}))
    with testkit.http_server(testkit.FakeMirror({})) as url:
        done = subprocess.run(
            [sys.executable, "-IB", ROOT / "build-support/cpython.py", tmp_path, lock, "a"],
            env={"STRAKE_DEBIAN_MIRROR": url, "STRAKE_DEBIAN_SNAPSHOT": "off"},
            capture_output=True,
            text=True,
        )
    assert done.returncode == 1
    output = done.stderr.splitlines()
    assert [line.split(":")[0] for line in output] == ["error", "hint"]
    assert "package python3.9 1: " in output[0]
    assert "STRAKE_DEBIAN_MIRROR" in output[1]


def test_a_relinked_program_searches_its_rpath(tmp_path: Path) -> None:
    program = tmp_path / "An'na $x" / "bin" / "env"
    program.parent.mkdir(parents=True)
    program.write_bytes(cpython.relinked(Path("/usr/bin/env").read_bytes(), "$ORIGIN/../own"))
    program.chmod(0o755)
    done = subprocess.run([program], env={"LD_DEBUG": "libs"}, capture_output=True, text=True)
    assert done.returncode == 0
    assert f"{program.parent}/../own" in done.stderr
    assert os.fspath(program) in done.stderr


def test_pip_gets_the_trees_bundle_only_where_debians_is_missing(tmp_path):
    wheel = tmp_path / "pip.whl"
    debians = tmp_path / "ca-certificates.crt"
    with zipfile.ZipFile(wheel, "w") as archive:
        archive.writestr("pip/_vendor/certifi/core.py", f"DEBIAN_CA_CERTS_PATH = '{debians}'\n")
    cpython.give_pip_a_bundle(str(wheel))
    patched = wheel.read_bytes()
    cpython.give_pip_a_bundle(str(wheel))
    assert wheel.read_bytes() == patched

    def bundle():
        names = {}
        exec(zipfile.Path(wheel, "pip/_vendor/certifi/core.py").read_text(), names)
        return names["DEBIAN_CA_CERTS_PATH"]

    assert bundle() == f"{sys.base_prefix}/{cpython.BUNDLE}"
    debians.touch()
    assert bundle() == str(debians)
