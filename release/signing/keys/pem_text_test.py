import pytest
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    NoEncryption,
    PrivateFormat,
)

from release.signing.keys.errors import WrongKeyError
from release.signing.keys.source import private_key

KEY = ec.generate_private_key(ec.SECP256R1())
FORMS = {
    "PKCS#8": (PrivateFormat.PKCS8, NoEncryption()),
    "encrypted": (PrivateFormat.PKCS8, BestAvailableEncryption(b"word")),
    "traditional": (PrivateFormat.TraditionalOpenSSL, BestAvailableEncryption(b"word")),
}


@pytest.mark.parametrize("form", FORMS)
@pytest.mark.parametrize("line_break", ["\\n", "\\\\n", "\\r\\n", "\r\n", "\r", " ", " \n  "])
def test_a_key_is_read_whatever_its_line_breaks_became(monkeypatch, tmp_path, form, line_break):
    text = KEY.private_bytes(Encoding.PEM, *FORMS[form]).decode()
    monkeypatch.setenv("KEY", '"' + text.replace("\n", line_break) + '"')
    loaded = private_key("env:KEY", tmp_path, lambda _: "word")
    assert loaded.private_numbers() == KEY.private_numbers()


def test_a_key_that_was_cut_at_its_first_line_break(monkeypatch, tmp_path):
    first_line = KEY.private_bytes(Encoding.PEM, *FORMS["PKCS#8"]).decode().splitlines()[0]
    monkeypatch.setenv("KEY", first_line)
    with pytest.raises(WrongKeyError, match="only the beginning") as caught:
        private_key("env:KEY", tmp_path, lambda _: "")
    assert "line break" in caught.value.hint
