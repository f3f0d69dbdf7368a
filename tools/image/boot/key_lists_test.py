import hashlib
import re
from pathlib import Path

from services.lib.certificates import der
from services.lib.secureboot import signature_lists, testkit
from tools.image.boot import key_lists, loaders, signatures


def test_microsofts_certificates_have_the_recorded_digests():
    for variable, count in (("db", 5), ("KEK", 2)):
        text = (
            Path(key_lists.__file__).with_name("microsoft").joinpath(f"{variable}.pem").read_text()
        )
        found = [hashlib.sha256(each).hexdigest() for each in key_lists.microsoft(variable)]
        assert found == re.findall(r"SHA-256: (\w+)", text)
        assert len(found) == count


def test_only_the_default_lists_keep_microsofts_certificates():
    counts = {
        path.removeprefix("loader/keys/"): len(signature_lists.parse(value).certificates)
        for path, _, value in key_lists.contents(testkit.BRAND)
    }
    assert [counts.pop(f"with-microsoft/{name}.auth") for name in ("KEK", "db")] == [3, 6]
    assert set(counts.values()) == {1}


def test_a_committed_signature_completes_a_list():
    def build(stored):
        signing = loaders.Signing(testkit.BRAND, signatures.signer(stored, testkit.BRAND))
        value = key_lists.own_list(testkit.BRAND)
        update = key_lists.authenticated("db", value, lambda data: signing.detached("db", data))
        assert signature_lists.parse_signed(update).certificates == (testkit.BRAND,)
        return update, signing.missing

    data = bytes.fromhex(build({})[1]["db"])
    assert data.startswith("db".encode("utf-16-le"))
    update, missing = build({signatures.signature_id(data, testkit.BRAND): b"signature"})
    assert not missing
    assert der.encode(0x04, b"signature") in update
