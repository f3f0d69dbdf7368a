"""The throughput rows of the comparison with another server."""

from types import SimpleNamespace

import pytest

from tests.bench.etcd.compare import CASES, Settings, throughput_row
from tests.bench.etcd.load import V2_READ, V2_WRITE
from tests.harness.measurements import table


def row(kind, streams, members, *, beside=False):
    (case,) = (each for each in CASES if (each.kind, each.streams) == (kind, streams))
    rates = ([1290] * 3, [800, 1000, 1100])
    samples = [[SimpleNamespace(per_second=rate, cpu_us=1) for rate in each] for each in rates]
    return throughput_row(case, members, Settings((), limit_from_baseline=beside), samples)


@pytest.mark.parametrize(
    ("kind", "streams", "members", "verdict"),
    [
        ("put", 1, 1, "1.5 times as fast  missed"),
        ("put", 16, 3, "2.5 times as fast  missed"),
        (V2_WRITE, 64, 1, "1.2 times as fast  met"),
        (V2_WRITE, 64, 3, "1.5 times as fast  missed"),
        (V2_READ, 64, 1, "1.5 times as fast  missed"),
    ],
)
def test_throughput_beside_upstream_has_a_target(kind, streams, members, verdict):
    result = row(kind, streams, members)
    assert f"1.29 times as fast  1.17 to 1.61 times as fast  {verdict}" in table([result])
    assert [result.as_dict()[key] for key in ("value", "unit", "met")] == [77.52, "%", None]


def test_json_keeps_its_name_and_people_get_the_singular():
    result = row("put", 1, 1)
    assert result.as_dict()["name"] == "1 node: put, 1 streams"
    assert result.label == "1 node: put, 1 stream"


def test_the_slowest_round_of_another_checkout_is_a_limit():
    result = row("put", 1, 1, beside=True)
    assert "  0.8 times as fast  ok" in table([result])
    assert result.target is None
