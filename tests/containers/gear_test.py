"""gear and rkt on two machines. `./strake try containers` does more.

Each step of a scenario raises an error that names the command with the wrong outcome.
"""

from collections.abc import Iterator

import pytest

from tests.containers import gear_application, host_containers, kept_containers
from tools.lab import Backend, Lab, System


@pytest.fixture(scope="module")
def systems(way: Backend) -> Iterator[list[System]]:
    with Lab(way) as lab:
        yield list(lab.start_all(("one", "two")))


def test_an_application_is_built_deployed_linked_and_moved(systems: list[System]) -> None:
    gear_application.run(*systems, print, short=True)
    assert "ctr-" in systems[0].run("systemctl list-units --state=running 'ctr-*'").text


def test_containers_are_kept_and_projects_change_as_deployments(systems: list[System]) -> None:
    kept_containers.run(systems[0])
    assert "kept" not in systems[0].run("gear ps --all").text


def test_verified_images_rkt_and_the_first_tutorial(systems: list[System]) -> None:
    host_containers.run(systems[1], print, nspawn=False)
    assert '"reject"' not in systems[1].run("cat /etc/containers/policy.json").text
