import pytest
from hypothesis import given
from hypothesis import strategies as st

from services.lib.metrics import COUNTER, GAUGE, HISTOGRAM, Family, Registry, buckets, format_number


def test_metrics_are_in_the_text_format() -> None:
    registry = Registry()
    registry.families.append(Family("etcd_b", GAUGE, "Second.", lambda: 2.5))
    registry.observable("etcd_a_seconds", HISTOGRAM, "First.", (), buckets(0.001, 14))
    registry.observe("etcd_a_seconds", 0.0015)
    registry.observe("etcd_a_seconds", 100.0)
    samples = [("", {"to": 'a"b'}, 3)]
    registry.families.append(Family("etcd_c", COUNTER, "Third.", lambda: samples))
    text = registry.render()
    assert text.index("etcd_a_seconds") < text.index("etcd_b") < text.index("etcd_c")
    assert 'etcd_a_seconds_bucket{le="0.001"} 0' in text
    assert 'etcd_a_seconds_bucket{le="0.002"} 1' in text
    assert 'etcd_a_seconds_bucket{le="+Inf"} 2' in text
    assert "etcd_a_seconds_count 2\n" in text and "etcd_b 2.5\n" in text
    assert 'etcd_c{to="a\\"b"} 3\n' in text


@given(st.floats(allow_nan=False))
def test_metric_values_round_trip(value: float) -> None:
    assert float(format_number(value)) == pytest.approx(value)
