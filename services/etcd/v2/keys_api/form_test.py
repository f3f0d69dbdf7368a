from __future__ import annotations

from urllib.parse import quote_from_bytes

import pytest
from hypothesis import given
from hypothesis import strategies as st

from services.etcd.v2.keys_api.form import MAX_FORM_BYTES, add_fields, is_form
from services.lib.text.gotext import GoError


def parse(data):
    form = {}
    add_fields(form, data)
    return form


@given(st.binary(), st.sampled_from(["", "\\=/"]))
def test_any_value_survives_escaping(value, safe):
    assert parse(b"value=" + quote_from_bytes(value, safe).encode())[b"value"] == value


def test_first_value_wins_and_plus_is_a_space():
    assert parse(b"a=1+%2B&a=2&%62&c=\xff=") == {b"a": b"1 +", b"b": b"", b"c": b"\xff="}


@pytest.mark.parametrize(
    ("data", "message"),
    [
        (b"value=hd7803%f", 'invalid URL escape "%f"'),
        (b"value=plus%%plus", 'invalid URL escape "%%p"'),
        (b"a=%&b", 'invalid URL escape "%"'),
        (b"a=1&%=1", 'invalid URL escape "%"'),
        (b"a=%=1", 'invalid URL escape "%=1"'),
        (b"a=%zz&b=1;2", "invalid semicolon separator in query"),
        pytest.param(b"&" * 10_000, "number of URL query parameters exceeded limit", id="many"),
        pytest.param(b"a" * (MAX_FORM_BYTES + 1), "http: POST too large", id="large"),
    ],
)
def test_malformed_forms(data, message):
    with pytest.raises(GoError) as caught:
        parse(data)
    assert str(caught.value) == message


@pytest.mark.parametrize(
    ("content_type", "expected"),
    [
        ("", False),
        ("multipart/form-data; boundary=x", False),
        ("application/x-www-form-urlencoded", True),
        ('Application/X-WWW-Form-Urlencoded ; charset="UTF-8";', True),
    ],
)
def test_only_url_encoded_bodies_are_forms(content_type, expected):
    assert is_form(content_type) is expected
