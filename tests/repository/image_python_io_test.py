"""The tests that depend most on the Python version pass under the image's: TLS, HTTP, processes."""

from pathlib import Path

import pytest

from tests.harness.programs import package_tree
from tests.harness.python import image_python
from tests.repository.image_python import assert_passes, run_python

pytestmark = [pytest.mark.costly, pytest.mark.time_limit(900)]

SUITES = ("services/config/sources", "services/containers/daemon", "services/lib")


@pytest.fixture(scope="module")
def python(tmp_path_factory):
    return image_python(tmp_path_factory.mktemp("venv"))


def test_it_is_the_python_of_the_image(python):
    script = (
        "import subprocess, sys; subprocess.run([sys.executable, '-c', "
        "'import ssl, yaml; print(ssl.__file__); print(yaml.__file__)'])"
    )
    files = run_python(python, "-c", script).text.splitlines()
    assert [Path(file).is_relative_to(package_tree("image")) for file in files] == [True, True]


@pytest.mark.parametrize("suite", SUITES)
def test_the_suite_passes(python, suite):
    assert_passes(python, suite)
