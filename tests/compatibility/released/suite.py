"""Find the samples in a directory, and run the check for each, for `./strake try released DIR`.

A *sample* is data that a released version has stored, such as a database or a disk. Its check shows
that this tree can still use it. Most samples are in a subdirectory that is named after the commit
that wrote them, such as `3e2dd32/`. The checks are grouped by what they need, so that the caller
can choose which groups to run, and which of them at the same time.
"""

import tempfile
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager
from functools import partial
from pathlib import Path

from services.lib.errors import StrakeError
from tests.compatibility.released import (
    architectures,
    brand,
    closed_server,
    cluster_data,
    etcd_v2_data,
    lab_data,
    machines,
    old_agent,
    release_data,
    update_server_data,
)
from tests.harness.scenario import ScenarioError
from tools.lab import Lab, System

Check = tuple[Path, Callable[[Path], str]]
"""A sample, and a function that checks it in an empty work directory and returns a summary."""
Result = tuple[Path, str | StrakeError]
"""A sample, and its summary or its error."""

_OLD_CODE_COMMIT = "3e2dd32"
"""The released commit for whose modules `old_agent.py.in` is written."""
_RUNNING_BACKUP_COMMIT = "3588bdc"
"""The released commit whose sample has a backup with launched units that keep data."""


def data_checks(samples: Path) -> list[Check]:
    """Return the checks that need no build. Raises ScenarioError if a kind of sample is missing."""
    expected_keys = samples / "etcd-data.expected.json"

    def check_etcd_data(archive: Path, work: Path) -> str:
        return cluster_data.check_etcd_data(archive, expected_keys, work)

    kinds: dict[str, Callable[[Path, Path], str]] = {
        "etcd-data.tar.xz": check_etcd_data,
        "*/fleet": cluster_data.check_fleet_registry,
        "**/repository": release_data.check_repository,
        "*/brand.tar.xz": brand.check,
        "*/brand-rules.tar.xz": brand.check_rules,
        "*/brand-notes.tar.xz": brand.check_notes,
        "*/product": release_data.check_product,
        "*/workloads": release_data.check_workloads,
        "*/oci-export.tar.xz": release_data.check_oci_export,
        "*/etcd-v2.tar.xz": etcd_v2_data.check,
        "*/update-server.tar.xz": update_server_data.check_sqlite,
        "*/update-server.sql.xz": update_server_data.check_postgresql,
    }
    return [
        (sample, partial(check, sample))
        for pattern, check in kinds.items()
        for sample in _find(samples, pattern)
    ]


def lab_checks(samples: Path, new_lab: Callable[[], AbstractContextManager[Lab]]) -> list[Check]:
    """Return the checks that need a system. Raises ScenarioError if a kind of sample is missing."""

    def on_system(check: Callable[[Path, System, Path], str], sample: Path, work: Path) -> str:
        with new_lab() as lab:
            return check(sample, lab.start("member"), work)

    kinds = [
        ("*/secure-cluster.tar.xz", lab_data.check_cluster_member),
        ("*/cluster-backup.tar.xz", lab_data.check_plain_cluster_backup),
        ("*/cluster-backup.tar.xz", lab_data.check_encrypted_cluster_backup),
        (f"{_RUNNING_BACKUP_COMMIT}/cluster-backup.tar.xz", lab_data.check_running_cluster_backup),
        ("*/gear.tar.xz", lab_data.check_gear),
        ("*/gear-containers.tar.xz", lab_data.check_kept_containers),
    ]
    return [
        (sample, partial(on_system, check, sample))
        for pattern, check in kinds
        for sample in _find(samples, pattern)
    ]


def agent_checks(samples: Path) -> list[Check]:
    """Return the checks that run a released update agent on a simulated disk. They take minutes."""
    found = _find(samples, f"{_OLD_CODE_COMMIT}/oci-export.tar.xz")
    exports: list[Check] = [(sample, partial(old_agent.check, sample)) for sample in found]
    exports.append((samples / closed_server.COMMIT, closed_server.check))
    commits = architectures.COMMITS
    return exports + [(samples / old, partial(architectures.check, old)) for old in commits]


def machine_checks(samples: Path, target: machines.UpdateTarget) -> list[Check]:
    """Return the checks that boot a disk. Raises ScenarioError if a kind of sample is missing."""
    kinds = {
        "*/used-machine.raw.zst": machines.check_used_machine,
        "strake_*.raw.zst": machines.check_machine_without_agent,
    }
    return [
        (sample, partial(check, sample, target))
        for pattern, check in kinds.items()
        for sample in _find(samples, pattern)
    ]


def run_checks(checks: list[Check], jobs: int = 1) -> Iterator[Result]:
    """Run all checks, `jobs` at a time, and yield their results."""
    if jobs == 1:  # In the main thread, Ctrl-C interrupts the check itself.
        yield from map(_run_check, checks)
        return
    with ThreadPoolExecutor(jobs) as pool:
        yield from pool.map(_run_check, checks)


def run_side_by_side(first: list[Check], second: list[Check]) -> Iterator[Result]:
    """Run two lists of checks at once, each in its order, and yield their results."""
    pool = ThreadPoolExecutor(1)
    try:
        later = pool.map(_run_check, second)
        yield from run_checks(first)
        yield from later
    finally:
        pool.shutdown(cancel_futures=True)


def _run_check(check: Check) -> Result:
    sample, function = check
    with tempfile.TemporaryDirectory(prefix="strake-released-") as work:
        try:
            return sample, function(Path(work))
        except StrakeError as error:
            return sample, error


def _find(samples: Path, pattern: str) -> list[Path]:
    found = sorted(samples.glob(pattern))
    if not found:
        raise ScenarioError(
            f"{samples} has no sample {pattern}", "see tests/compatibility/released/__init__.py"
        )
    return found
