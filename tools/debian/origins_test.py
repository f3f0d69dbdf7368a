import pytest

from tools.debian import deb822, origins
from tools.debian.origins import Source


def control(text=""):
    return deb822.parse(f"Package: libx1\nVersion: 1:2.0-1+b2\n{text}")


@pytest.mark.parametrize(
    ("field", "expected"),
    [
        ("", Source("libx1", "1:2.0-1+b2")),
        ("Source: x", Source("x", "1:2.0-1+b2")),
        ("Source: x (1:2.0-1)", Source("x", "1:2.0-1")),
    ],
)
def test_source_defaults_to_the_binary_package(field, expected):
    assert origins.source(control(field)) == expected


def test_embedded_sources_come_from_both_fields():
    both = control("Built-Using: b (= 2),\n a (= 1~rc1),\nStatic-Built-Using: b (= 2), c++ (=3)")
    assert origins.embedded(both) == (Source("a", "1~rc1"), Source("b", "2"), Source("c++", "3"))
    assert origins.embedded(both, ("built-using",)) == (Source("a", "1~rc1"), Source("b", "2"))
    assert origins.embedded(control()) == ()


def test_unreadable_fields_are_errors():
    with pytest.raises(deb822.Deb822Error, match="libx1: the field Built-Using"):
        origins.embedded(control("Built-Using: a (>= 1)"))
    with pytest.raises(deb822.Deb822Error, match="libx1: the field Source"):
        origins.source(control("Source: ../x"))
