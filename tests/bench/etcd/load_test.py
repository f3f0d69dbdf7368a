"""The requests that h2load sends have the effect that the benchmark reports."""

import json
from pathlib import Path
from urllib.request import urlopen

import pytest

from tests.bench.etcd.load import V2_READ, V2_WRITE, measure, serves_v2
from tests.faults.processes import LocalCluster, our_server
from tests.harness.programs import programs


def stored(url):
    with urlopen(f"{url}/v2/keys/bench", timeout=30) as response:
        (node,) = json.load(response)["node"]["nodes"]
    return node


@pytest.mark.costly
def test_v2_writes_set_the_key_and_reads_do_not(tmp_path: Path) -> None:
    h2load = [str(programs("peers") / "h2load")]
    with LocalCluster(our_server(), tmp_path, 1, ["--enable-v2", "--unsafe-no-fsync"]) as cluster:
        cluster.wait_healthy()
        (member,) = cluster.members
        url = member.client_url
        assert serves_v2(url)
        before = stored(url)
        assert measure(h2load, url, V2_READ, 2, 1, [member.pid], tmp_path).per_second > 0
        assert stored(url) == before
        assert measure(h2load, url, V2_WRITE, 2, 1, [member.pid], tmp_path).per_second > 0
        after = stored(url)
    assert after["modifiedIndex"] > before["modifiedIndex"]
    assert after["value"] == "v" * 256
