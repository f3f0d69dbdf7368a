import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from release.canonical import encode

_values = st.recursive(
    st.none()
    | st.booleans()
    | st.integers(-(2**53) + 1, 2**53 - 1)
    | st.text(st.characters(codec="utf-8")),
    lambda inner: st.lists(inner) | st.dictionaries(st.text(st.characters(codec="utf-8")), inner),
    max_leaves=20,
)


@pytest.mark.costly
@given(_values)
def test_encoding_is_json_and_stable(value: object) -> None:
    data = encode(value)  # type: ignore[arg-type]
    assert json.loads(data) == value
    assert encode(json.loads(data)) == data


def test_keys_are_sorted_and_text_is_not_escaped() -> None:
    assert encode({"b": 1, "a": ["ü\n", None, True]}) == '{"a":["ü\\n",null,true],"b":1}'.encode()


@pytest.mark.parametrize(
    ("value", "error"),
    [
        pytest.param(1.5, ValueError, id="fraction"),
        pytest.param(2**53, ValueError, id="too large"),
        pytest.param({1: "x"}, TypeError, id="non-string key"),
        pytest.param([b"x"], TypeError, id="bytes"),
        pytest.param("\ud800", ValueError, id="half a surrogate pair"),
    ],
)
def test_values_without_a_canonical_form_are_rejected(
    value: object, error: type[Exception]
) -> None:
    with pytest.raises(error):
        encode(value)  # type: ignore[arg-type]
