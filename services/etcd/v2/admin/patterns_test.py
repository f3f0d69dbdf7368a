from __future__ import annotations

import pytest

from services.etcd.v2.admin.patterns import to_pattern, to_range


@pytest.mark.parametrize(
    ("pattern", "key", "end"),
    [
        (b"/a", b"/a", b""),
        (b"/a*", b"/a", b"/b"),
        (b"/a/*", b"/a/", b"/a0"),
        (b"/*", b"/", b"0"),
        (b"*", b"\0", b"\0"),
        (b"\0*", b"\0", b"\1"),
        (b"/a**", b"/a*", b"/a+"),
        (b"/*/b", b"/*/b", b""),
        (rb"/a\*", b"/a\\", b"/a]"),
        (b"/a\xff*", b"/a\xff", b"/b"),
    ],
)
def test_a_pattern_reads_back_as_written(pattern, key, end):
    assert to_range(pattern) == (key, end)
    assert to_pattern(key, end) == pattern


def test_other_ranges_are_not_shown_as_patterns():
    assert to_pattern(b"/a", b"/m") == b"[/a, /m)"
    assert to_pattern(b"/a", b"\0") == b"[/a, <open ended>)"
    assert to_pattern(b"/a*", b"") == b"[/a*, /a*\0)"
