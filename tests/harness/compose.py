"""Docker Compose, for tests that compare gear with it."""

from pathlib import Path

from tests.harness import conda

_PACKAGE = "docker-compose-5.5.1-hfc2019e_0"
_SHA256 = "3e0d851dd1a79de75ae7b07d4821179dac2724d870a76b207a6832670bec1bc0"


def docker_compose() -> Path:
    """Return the program. Raises DebianError."""
    return conda.program("docker-compose", _PACKAGE, _SHA256)
