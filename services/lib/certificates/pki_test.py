import pytest
from cryptography import x509

from services.lib.certificates import pki

KEY, OTHER = pki.load_key(pki.new_key()), pki.load_key(pki.new_key())


def test_a_ca_signs_a_server_for_its_hosts():
    (ca,) = pki.load_certificates(pki.issue("ca", KEY, -5, 100, ca=True))
    hosts = ["a.example", "fe80::1%eth0", "a.example"]
    text = pki.issue("a", KEY, 10, 20, issuer=ca, key=OTHER.public_key(), hosts=hosts, server=True)
    (leaf,) = pki.load_certificates(text)
    leaf.verify_directly_issued_by(ca)
    public = pki.public_key(pki.encode_key(OTHER))
    assert pki.describe(text) == pki.Description("a", {"a.example", "fe80::1"}, public, 10, 20)
    assert list(pki.extension(leaf, x509.ExtendedKeyUsage)) == [x509.OID_SERVER_AUTH]
    assert [pki.extension(c, x509.KeyUsage).key_cert_sign for c in (ca, leaf)] == [True, False]


@pytest.mark.parametrize(("name", "host"), [("", "a"), ("n" * 65, "a"), ("a", ""), ("a", "ü")])
def test_invalid_names_are_refused(name, host):
    with pytest.raises(pki.PkiError):
        pki.issue(name, KEY, 0, 1, hosts=[host])
