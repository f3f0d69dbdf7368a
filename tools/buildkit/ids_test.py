"""The reading of subuid(5)."""

from tools.buildkit.ids import subordinate_range


def test_the_first_valid_range_of_the_name_or_the_id_is_used():
    table = "# note\nann:1:2\nbob:x:1\n1000:100000:65536\nbob:5:6\n"
    assert subordinate_range(table, ("1000", "bob")) == (100000, 65536)
    assert subordinate_range(table, ("7", "eve")) is None
