import pytest

from services.lib.certificates import der, pki


@pytest.mark.parametrize("size", [0, 1, 127, 128, 255, 256, 65535, 65536])
def test_values_survive_a_round_trip(size):
    data = der.encode(0x04, b"x" * size) + der.encode(0x02, b"\1", b"\2")
    assert der.elements(data) == [(0x04, b"x" * size), (0x02, b"\1\2")]


def test_the_fields_are_those_that_cryptography_reads():
    (made,) = pki.load_certificates(pki.issue("a", pki.load_key(pki.new_key()), 0, 1000))
    certificate = der.encode(0x30, made.tbs_certificate_bytes)
    serial, _, issuer, *_ = der.certificate_fields(certificate)
    assert int.from_bytes(serial) == made.serial_number
    assert der.encode(0x30, issuer) == made.issuer.public_bytes()
