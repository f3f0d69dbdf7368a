import pytest

from services.cluster.ca import token
from services.fleet import addresses

CA = "c" * 64


@pytest.mark.parametrize(
    "where", [{"members": ("192.0.2.1", "2001:db8::1", "a.example")}, {"discovery": "http://d/t"}]
)
def test_round_trip(where):
    made = token.generate(CA, **where)
    text = made.encode()
    assert token.parse(f"\ufeff {text[:50]}\r\n{text[50:]}\r\n") == made
    assert token.matches(made.secret, made.hash) and not token.matches(made.hash, made.hash)
    assert made.secret not in repr(made) and "http" not in repr(made)


def test_every_truncated_token_is_refused():
    text = token.generate(CA, ["192.0.2.1"]).encode()
    for length in range(len(text)):
        with pytest.raises(token.TokenError):
            token.parse(text[:length])


def test_addresses_are_canonical():
    given = (" One.Example. ", "[2001:DB8:0::1]", "192.0.2.1")
    assert [*map(addresses.parse, given)] == ["one.example", "2001:db8::1", "192.0.2.1"]


@pytest.mark.parametrize(
    "text", ["", "192.0.2", "192.0.2.256", "192.0.2.1:2379", "http://a", "a b", "a=b", "fe80::1%e"]
)
def test_invalid_address(text):
    with pytest.raises(addresses.AddressError):
        addresses.parse(text)
