from pathlib import Path

import pytest

from release.signing.keys import Keyring, KeysError, load_keyring, make_test_keyring
from release.signing.keys.keyring import REBUILDERS, ROLES, KeyEntry, Keyless, parse_keyring

_ALL = f'[[key]]\nname = "a"\nuri = "test:a-1"\nroles = {list(ROLES)}\n'.replace("'", '"')


def test_render_and_parse_round_trip() -> None:
    keyring = Keyring(
        (
            KeyEntry("L'a \"b\\ ü", tuple(ROLES), 'file:a\\b ".pem'),
            KeyEntry("b", ("root",), public="b.pub"),
        ),
        {"root": 2},
        {"timestamp": 1},
        Keyless("https://issuer.example.org", "https://example.org/x", "trusted_root.json"),
    )
    assert parse_keyring(keyring.render(), "x") == keyring
    assert parse_keyring(make_test_keyring().render(), "x") == make_test_keyring()


def test_defaults() -> None:
    keyring = parse_keyring(_ALL, "x")
    assert keyring.threshold("root") == 1
    assert keyring.lifetime_days("timestamp") == 2
    assert [key.name for key in keyring.keys_for("alpha")] == ["a"]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        pytest.param("x", "Expected", id="not TOML"),
        pytest.param("", "root requires 1 keys but has 0", id="empty"),
        pytest.param(
            _ALL + "[threshold]\nroot = 2", "root requires 2 keys but has 1", id="threshold"
        ),
        pytest.param(
            _ALL + "[threshold]\nrot = 2", "threshold: unknown key rot", id="unknown role"
        ),
        pytest.param(_ALL + "[threshold]\nroot = 0", "root = 0 must be", id="zero threshold"),
        pytest.param(_ALL + "[days]\nroot = 'x'", "root must be an integer", id="days"),
        pytest.param(_ALL + "[day]\nroot = 1", "unknown key day", id="unknown table"),
        pytest.param(_ALL + _ALL, "two keys are named a", id="duplicate name"),
        pytest.param(_ALL.replace('"root"', '"rot"'), "item 1 is 'rot'", id="role"),
        pytest.param(
            _ALL.replace("uri", "url"), "key a: set exactly one of uri and public", id="unknown key"
        ),
        pytest.param(
            _ALL.replace('uri = "test:a-1"\n', ""), "uri and public", id="neither uri nor public"
        ),
        pytest.param(_ALL + 'public = "x"', "uri and public", id="both uri and public"),
        pytest.param(
            _ALL.replace('["root"', '["rebuilders", "root"'),
            "cannot also be an independent",
            id="own rebuilder",
        ),
        pytest.param(
            _ALL + "[keyless]\nissuer = 'x'", "keyless: identity is missing", id="keyless"
        ),
    ],
)
def test_invalid_keyrings_are_rejected(text: str, message: str) -> None:
    with pytest.raises(KeysError, match=message) as caught:
        parse_keyring(text, "here")
    assert caught.value.message.startswith("here: ")


def test_errors_for_a_missing_or_unreadable_keyring(tmp_path: Path) -> None:
    with pytest.raises(KeysError, match="no keyring in") as raised:
        load_keyring(tmp_path)
    assert raised.value.hint == "create one: ./strake keys init --generate"
    (tmp_path / "keyring.toml").write_bytes(b"# f\xfcr alle\n")
    with pytest.raises(KeysError, match=r"keyring.toml: not UTF-8 \(at line 1, column 4\)"):
        load_keyring(tmp_path)


def test_the_rebuilders_role_is_optional() -> None:
    assert parse_keyring(_ALL, "x").keys_for(REBUILDERS) == ()
    anna = '[[key]]\nname = "anna"\npublic = "anna.pub"\nroles = ["rebuilders"]\n'
    assert [key.name for key in parse_keyring(_ALL + anna, "x").keys_for(REBUILDERS)] == ["anna"]
