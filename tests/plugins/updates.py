"""Fixtures for the tests of updates: a newer release, its repository, and an updated machine."""

from __future__ import annotations

import os
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from services.lib.release.version import Version
from tests.harness.releases.derived import BootableRelease, adjacent_versions
from tests.harness.releases.keys import root_to_install, signing_keys, trusted_root
from tests.harness.releases.repository import publish
from tests.harness.releases.serving import serve_repository
from tests.harness.scenario import machines as trial
from tests.harness.scenario.machines import UpdateSetup
from tests.plugins.machines import CPUS, root
from tools.vm import Image, Programs, VirtualMachine
from tools.vm.serial import Serial

TIME_LIMIT = pytest.mark.time_limit(1800)
"""For the tests that use `updated`. The first of them waits for two boots and an update."""


@pytest.fixture(scope="module")
def newer(release: BootableRelease) -> Version:
    return adjacent_versions(release.version)[0]


@pytest.fixture(scope="module")
def situation(
    image: Image,
    raw: Path,
    programs: Programs,
    release: BootableRelease,
    newer: Version,
    tmp_path_factory: pytest.TempPathFactory,
    consoles: list[tuple[str, Serial]],
) -> Iterator[UpdateSetup]:
    directory = tmp_path_factory.mktemp("update")
    keys = signing_keys(directory / "keys")
    repository = publish([release, release.derive(directory, newer)], keys, directory)
    with serve_repository(repository.store.directory, trusted_root(keys)) as server:
        yield UpdateSetup(
            image=replace(image, disk=raw),
            programs=programs,
            directory=directory,
            server=server,
            trusted_root=root_to_install(image.slot, keys),
            cpus=CPUS,
            accel=os.environ.get("STRAKE_ACCEL", "auto"),
            on_launch=lambda name, machine: consoles.append((name, machine.console)),
        )


@pytest.fixture(scope="module")
def updated(situation: UpdateSetup, newer: Version) -> Iterator[VirtualMachine]:
    """Yield the machine after its first update."""
    with situation.machine(fresh=True) as machine:
        trial.wait_booted(machine)
        # The timer must not start an update in the middle of a test.
        assert "busctl" not in root(machine, "systemctl show -P ExecStart update-engine-check")
        trial.update(machine)
        trial.expect_version(trial.reboot(machine), newer)
        yield machine
