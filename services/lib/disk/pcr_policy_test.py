import hashlib
import io

import pytest
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from services.lib.disk import luks, pcr_policy, pe
from services.lib.disk.testkit import luks_header, policy_key, uki
from services.lib.errors import StrakeError

SECTIONS = {".osrel": b"ID=a", ".cmdline": b"quiet", ".linux": b"kernel", ".pcrpkey": b"key"}


def digest(sections):
    return pcr_policy.policy_digest(io.BytesIO(uki(sections)))


def test_policy_covers_the_measured_sections_in_any_file_order():
    assert digest(dict(reversed(SECTIONS.items()))) == digest(SECTIONS)
    assert digest({**SECTIONS, ".pcrsig": b"{}", ".text": b"stub"}) == digest(SECTIONS)
    assert len({digest({**SECTIONS, name: b"other"}) for name in SECTIONS}) == len(SECTIONS)


def test_fingerprint_is_the_digest_of_the_pkcs1_form():
    key = rsa.RSAPublicNumbers(65537, 2**2047 + 1).public_key()
    pem = key.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)
    pkcs1 = key.public_bytes(Encoding.DER, PublicFormat.PKCS1)
    assert pcr_policy.fingerprint(pem) == hashlib.sha256(pkcs1).hexdigest()


@pytest.mark.parametrize("data", [b"", b"MZ" * 100, uki(SECTIONS)[:100]])
def test_other_files_have_no_sections(data):
    with pytest.raises(ValueError, match="truncated|not a PE"):
        pe.sections(io.BytesIO(data))


def test_luks_header(tmp_path):
    device = tmp_path / "device"
    device.write_bytes(luks_header(policy_key(1), None))
    assert luks.policy_keys(device) == [pcr_policy.fingerprint(policy_key(1)), None]
    assert luks.free_slot(device) == 2
    device.write_bytes(bytes(8192))
    with pytest.raises(StrakeError, match="cannot read the LUKS2 header"):
        luks.policy_keys(device)
