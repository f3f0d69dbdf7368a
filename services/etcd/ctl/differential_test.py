"""Differential tests against upstream etcd and etcdctl (Debian's builds), on fresh clusters.

The reference is the output of upstream etcdctl against upstream etcd. Our etcdctl against upstream
etcd, and upstream etcdctl against our server, must both reproduce it byte for byte. Only generated
IDs, timings and server-dependent sizes are masked.
"""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

import services.etcd.server.__main__ as server
from services.etcd.client.testkit import cluster, upstream_programs
from services.etcd.ctl.testkit import Outcome, ScenarioRunner
from services.etcd.ctl.testkit_scenario import SCENARIO, Step
from tests.harness.ports import reserve

Record = dict[str, list[tuple[Step, Outcome]]]

OUR_SERVER = (sys.executable, "-m", server.__name__.removesuffix(".__main__"))
OURS: tuple[str, ...] = ()


def play(tmp: pytest.TempPathFactory, ports: list[int], ctl: str, etcd: str) -> Record:
    command = (str(upstream_programs() / "etcdctl"),) if ctl == "upstream" else OURS
    program = OUR_SERVER if etcd == "ours" else ()
    data, scratch = tmp.mktemp("data"), tmp.mktemp("scratch")
    with cluster(data, ports=ports, program=program) as running:
        return ScenarioRunner(command, running[0].endpoint, Path(scratch)).play()


@pytest.fixture(scope="module")
def ports() -> list[int]:
    """Reserve the ports that all clusters use, because member and cluster IDs derive from them."""
    return reserve(2)


@pytest.fixture(scope="module")
def expected(tmp_path_factory: pytest.TempPathFactory, ports: list[int]) -> Record:
    return play(tmp_path_factory, ports, "upstream", "upstream")


@pytest.fixture(
    scope="module",
    params=[("ours", "upstream"), ("upstream", "ours")],
    ids=lambda pair: "-on-".join(pair),
)
def found(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory, ports: list[int]
) -> tuple[str, Record]:
    ctl, etcd = request.param
    return ctl, play(tmp_path_factory, ports, ctl, etcd)


@pytest.mark.parametrize("part", [name for name, _ in SCENARIO])
def test_same_as_upstream(expected: Record, found: tuple[str, Record], part: str) -> None:
    ctl, record = found
    differing = [
        f"etcdctl {step.line}\n  expected: {want}\n  found:    {got}"
        for (step, want), (_, got) in zip(expected[part], record[part], strict=True)
        if (want != got) != (bool(step.differs) and ctl == "ours")
    ]
    assert not differing, "\n" + "\n".join(differing)
