"""Tests that valid JSON is accepted. `gateway_test.py` covers the error messages."""

from __future__ import annotations

import json
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from services.etcd.rpc.json_syntax import syntax_error

numbers = st.integers() | st.floats(allow_nan=False, allow_infinity=False)
values = st.recursive(
    st.none() | st.booleans() | numbers | st.text(),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(), inner, max_size=3),
)


@pytest.mark.costly
@given(st.dictionaries(st.text(), values), st.booleans(), st.sampled_from([None, 1]), st.data())
def test_json(
    value: dict[str, Any], ascii_only: bool, indent: int | None, data: st.DataObject
) -> None:
    text = json.dumps(value, ensure_ascii=ascii_only, indent=indent)
    assert syntax_error(text) == syntax_error(text + "x") == ""
    assert syntax_error(text[: data.draw(st.integers(0, len(text) - 1))]) == "unexpected EOF"


def test_depth() -> None:
    assert syntax_error("[" * 10_000) == "unexpected EOF"
    assert syntax_error("[" * 10_001) == "invalid character '[' exceeded max depth"
