from tests.bench.first_boot import BuildTimes, rows


def test_the_rebuilds_are_compared_by_their_medians():
    ours, peer = BuildTimes(180.0, (30.0, 90.0, 25.0)), BuildTimes(600.0, (60.0, 50.0, 70.0))
    found = {row.name: row for row in rows(ours, peer)}
    assert found["first boot"].measured == "3.0 min"
    assert found["rebuild"].target_met is False
    assert found["rebuild, beside mkosi"].measured == "0.50 times as long"
    assert found["rebuild, beside mkosi"].target_met
