import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from release.publishing.export.ostree.gvariant import decode, encode


@pytest.mark.parametrize(
    ("signature", "value", "data"),
    [
        ("as", ["a", "bc"], b"a\0bc\0\x02\x05"),
        ("(su)", ("ab", 1), b"ab\0\0\x01\0\0\0\x03"),
        ("(yu)", (1, 2), b"\x01\0\0\0\x02\0\0\0"),
        ("(uy)", (2, 1), b"\x02\0\0\0\x01\0\0\0"),
        ("(sss)", ("a", "", "b"), b"a\0\0b\0\x03\x02"),
        ("v", ("s", "x"), b"x\0\0s"),
        ("aay", [b"", b""], b"\0\0"),
        ("a(ayay)", [], b""),
    ],
)
def test_alignment_and_framing(signature, value, data):
    assert encode(signature, value) == data
    assert decode(signature, data) == value


@pytest.mark.parametrize(("length", "total"), [(254, 255), (255, 257), (65534, 65538)])
def test_offsets_grow_with_the_container(length, total):
    data = encode("aay", [bytes(length)])
    assert len(data) == total
    assert decode("aay", data) == [bytes(length)]


TEXT = st.text(st.characters(codec="utf-8", exclude_characters="\0"), max_size=80)
VARIANT = st.tuples(st.just("s"), TEXT) | st.tuples(st.just("t"), st.integers(0, 2**64 - 1))


@settings(derandomize=True, deadline=None, max_examples=50)
@given(st.tuples(st.lists(st.tuples(TEXT, VARIANT)), st.binary(), st.integers(0, 99), TEXT))
def test_round_trip(value):
    assert decode("(a{sv}ayts)", encode("(a{sv}ayts)", value)) == value
