"""The rows of the placement benchmark."""

from tests.bench.fleet import SIZES, Measurement, _rows
from tests.harness.measurements import table


def test_placements_are_a_rate_with_a_target():
    slow = Measurement(placed=3000, wall=1, engine=0.5, etcd=0.5, tenths=(1, 1.1), memory=1)
    rate, slowdown, _ = _rows(SIZES[-1], [slow])
    assert "placements    3000/s  6000/s  missed" in table([rate])
    assert rate.met is None
    assert "1.10 times as long  1.25 times as long  ok" in table([slowdown])
