"""Run the tests of the code that runs on machines again, under the image's Python.

Pants runs tests with Python 3.11. The image has a newer Python with other defaults, for example
for TLS, and Debian's versions of PyYAML, cryptography and jeepney.
"""

import os
import tempfile
from pathlib import Path

import pytest

from services.lib.proc import run
from tools.testing.programs import package_tree
from tools.testing.python import image_python

ROOT = Path(__file__).resolve().parents[1]
PACKAGES = (
    "services/config",
    "services/containers",
    "services/etcmerge",
    "services/fleet",
    "services/lib",
    "services/selinux",
    "services/update",
)
WITHOUT_TESTS = {"services/containers", "services/fleet", "services/update"}
"""Directories that contain only subpackages and shared definitions."""
BROWSER_TEST = "services/fleet/api/web_page_test.py"
"""Left out here: it tests JavaScript, and its sandboxed browser fails to start from this Python."""
TRANSPORT = "services/lib/transport"
"""Left out here: services/etcd/compiled_modules_test.py runs its tests under this Python."""


@pytest.fixture(scope="module")
def python(tmp_path_factory):
    return image_python(tmp_path_factory.mktemp("venv"))


def run_in_image_python(python, *arguments):
    env = {name: os.environ[name] for name in ("HOME", "XDG_CACHE_HOME") if name in os.environ}
    env |= {"PYTHONPATH": str(ROOT), "PYTHONPYCACHEPREFIX": str(python.parents[1] / "pycache")}
    return run([python, *arguments], cwd=ROOT, env=env, check=False)


def test_it_is_the_python_of_the_image(python):
    script = (
        "import subprocess, sys; subprocess.run([sys.executable, '-c', "
        "'import ssl, yaml; print(ssl.__file__); print(yaml.__file__)'])"
    )
    files = run_in_image_python(python, "-c", script).text.splitlines()
    assert [Path(file).is_relative_to(package_tree("image")) for file in files] == [True, True]


@pytest.mark.parametrize("package", PACKAGES)
def test_no_directory_of_tests_is_missing_from_the_build_file(package):
    directories = {path.parent for path in (ROOT / package).rglob("__init__.py")}
    empty = {str(d.relative_to(ROOT)) for d in directories if not any(d.glob("*_test.py"))}
    assert empty <= WITHOUT_TESTS


@pytest.mark.parametrize("package", PACKAGES)
def test_the_suite_passes(python, package):
    options = ("-q", "-p", "no:cacheprovider", "--hypothesis-profile=ci")
    ignored = ("--ignore", BROWSER_TEST, "--ignore", TRANSPORT)
    # The suites write gigabytes, which pytest would keep.
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as scratch:
        arguments = (*options, *ignored, f"--basetemp={scratch}", package)
        done = run_in_image_python(python, "-m", "pytest", *arguments)
    assert done.returncode == 0, done.text[-20_000:] + done.stderr.decode()
