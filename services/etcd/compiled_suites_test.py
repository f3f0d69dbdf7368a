"""etcd's compiled modules pass the tests of their sources, under the image's Python."""

from __future__ import annotations

import pytest

from services.etcd import testkit_compiled
from services.etcd.testkit_compiled import Python, assert_passes

compiled, python = testkit_compiled.compiled, testkit_compiled.python

RAFT = (
    "services/etcd/raft/log_test.py",
    "services/etcd/raft/node_test.py",
    "services/etcd/raft/reads_test.py",
    "services/etcd/raft/quorum",
    "services/etcd/raft/tracker",
    "tests/simulators/raft/sim_test.py::test_seeds",
    "tests/compatibility/raft/traces_test.py",
)
HTTP_AND_METRICS = (
    "services/etcd/discovery",
    "services/etcd/ports",
    "services/etcd/proxy/http",
    "services/etcd/v2/admin",
    "services/lib/metrics_test.py",
)


@pytest.mark.time_limit(900)  # Each case runs hundreds of tests.
@pytest.mark.parametrize(
    "suite",
    [
        pytest.param(("services/etcd/mvcc",), id="mvcc"),
        pytest.param(("services/etcd/storage",), id="storage"),
        pytest.param(("services/etcd/api", "services/etcd/state", "services/etcd/rpc"), id="api"),
        pytest.param(("services/etcd/peers",), id="peers"),
        pytest.param(("services/etcd/v2/store", "services/etcd/v2/keys_api"), id="v2"),
        pytest.param(HTTP_AND_METRICS, id="http"),
        pytest.param(RAFT, id="raft"),
    ],
)
def test_suite(python: Python, suite: tuple[str, ...]) -> None:
    assert_passes(python, *suite)
