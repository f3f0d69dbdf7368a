import tempfile
from pathlib import Path

import pytest

from tests.harness.registry import docker_registry


@pytest.fixture(scope="session")
def storage():
    """A directory in memory, because the registry syncs every file."""
    with tempfile.TemporaryDirectory(dir="/dev/shm") as directory:
        yield Path(directory)


@pytest.fixture(scope="session")
def port(storage):
    """The port of an open registry without TLS."""
    with docker_registry(storage) as found:
        yield found


@pytest.fixture
def name(tmp_path):
    """A repository name that no other test uses."""
    return "os/" + "".join(filter(str.isalnum, tmp_path.name.lower()))
