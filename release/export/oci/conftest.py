import pytest

from release.manifest import Policy
from release.repository import add
from release.testkit import NOW, ONE, TWO, make_release, make_repository, publish
from tools.testing.registry import docker_registry


@pytest.fixture
def repository(tmp_path):
    """A repository with two releases in alpha, the first of which is also in stable."""
    made = make_repository(tmp_path)
    first = make_release(tmp_path, ONE, made.keys)
    for channel in ("alpha", "stable"):
        add(made, first, channel, Policy(), NOW)
    publish(made, tmp_path, TWO)
    return made


@pytest.fixture(scope="session")
def storage(tmp_path_factory):
    return tmp_path_factory.mktemp("registry")


@pytest.fixture(scope="session")
def port(storage):
    """The port of an open registry without TLS."""
    with docker_registry(storage) as found:
        yield found


@pytest.fixture
def name(tmp_path):
    """A repository name that no other test uses."""
    return "os/" + "".join(filter(str.isalnum, tmp_path.name.lower()))
