"""This server and upstream etcd give the same responses to seeded random requests."""

from __future__ import annotations

import pytest

from services.etcd.v2.keys_api.testkit_comparison import compare_round
from services.etcd.v2.testkit import ours, upstream


@pytest.fixture(scope="module")
def servers(tmp_path_factory):
    directory = tmp_path_factory.mktemp("v2")
    with upstream(directory) as theirs, ours(directory) as mine:
        yield theirs.endpoints[0], mine.endpoints[0]


@pytest.mark.costly
@pytest.mark.parametrize("seed", range(8))
def test_random_requests_get_the_same_responses(servers, seed):
    compare_round(*servers, seed, requests=120)
