"""The unit tests of all code that runs on machines pass under the image's Python."""

import pytest

from tests.harness.python import image_python
from tests.repository.image_python import assert_passes

pytestmark = pytest.mark.time_limit(1800)

PACKAGES = ("cluster", "config", "containers", "etcmerge", "fleet", "lib", "selinux", "update")


@pytest.fixture(scope="module")
def python(tmp_path_factory):
    return image_python(tmp_path_factory.mktemp("venv"))


@pytest.mark.parametrize("package", PACKAGES)
def test_the_suite_passes(python, package):
    assert_passes(python, f"services/{package}")


def test_the_simulations_of_fleet_pass(python):
    assert_passes(python, "tests/simulators/fleet")
