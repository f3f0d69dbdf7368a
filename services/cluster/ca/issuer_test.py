import ssl
import time

import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

from services.cluster.ca import own_ca
from services.cluster.ca.issuer import BACKDATE_S, ClusterCa, new_ca
from services.cluster.setup.testkit import MACHINE, MEMBERS, foreign_ca, handshake
from services.lib.certificates import pki
from services.lib.certificates.pki import PkiError

NOW = time.time()
KEY = pki.new_key()
PUBLIC = pki.public_key(KEY)


def new_ec():
    return ec.generate_private_key(ec.SECP384R1())


def server(authority, hosts=MEMBERS):
    return authority.issue_member(PUBLIC, MACHINE, hosts, NOW, 600) + KEY


def client(authority):
    return authority.issue_user(PUBLIC, "root", NOW, 600) + KEY


@pytest.mark.parametrize("host", ["192.0.2.1", "2001:db8::1", "one.example"])
def test_member_is_valid_only_for_its_hosts(tmp_path, host):
    ca = ClusterCa.decode(new_ca("prod", NOW).encode())
    handshake(tmp_path, ca.certificate, server(ca, [host]), client(ca), host)
    with pytest.raises(ssl.SSLError, match="mismatch"):
        handshake(tmp_path, ca.certificate, server(ca, [host]), client(ca), "192.0.2.9")


def test_worker_cannot_be_a_server(tmp_path):
    ca = new_ca("prod", NOW)
    worker = ca.issue_worker(PUBLIC, MACHINE, NOW, 600) + KEY
    handshake(tmp_path, ca.certificate, server(ca), worker)
    with pytest.raises(ssl.SSLError, match="purpose"):
        handshake(tmp_path, ca.certificate, worker, client(ca))


def test_two_cas_share_a_bundle(tmp_path):
    old, new = new_ca("prod", NOW), new_ca("prod", NOW)
    handshake(tmp_path, old.certificate + new.certificate, server(new), client(old))
    with pytest.raises(ssl.SSLError):
        handshake(tmp_path, new.certificate, server(new), client(old))


def test_validity_is_backdated_and_ends_with_the_ca():
    ca = new_ca("p" * 63, NOW)
    short = pki.describe(ca.issue_worker(PUBLIC, MACHINE, NOW, 60))
    assert (short.not_before, short.not_after) == (int(NOW) - BACKDATE_S, int(NOW) + 60)
    long = pki.describe(ca.issue_worker(PUBLIC, MACHINE, NOW, 1e12))
    assert long.not_after == pki.describe(ca.certificate).not_after
    with pytest.raises(PkiError, match="expired"):
        ca.issue_worker(PUBLIC, MACHINE, long.not_after + 1, 60)


@pytest.mark.parametrize(
    "new_key",
    [new_ec, lambda: rsa.generate_private_key(65537, 2048), ed25519.Ed25519PrivateKey.generate],
)
def test_own_ca_vouches_for_the_cluster_but_has_no_rights_in_it(tmp_path, new_key):
    key = new_key()
    company = ClusterCa(foreign_ca(key), pki.encode_key(key))
    ca = own_ca.adopt("prod", company.certificate, company.key, NOW)
    assert company.key not in ca.encode()
    handshake(tmp_path, company.certificate, server(ca), client(ca))
    handshake(tmp_path, ca.certificate, server(ca), client(ca))
    with pytest.raises(ssl.SSLError):
        handshake(tmp_path, ca.certificate, server(ca), client(company))


def test_cluster_outlives_the_own_ca(tmp_path):
    key = new_ec()
    ca = own_ca.adopt("prod", foreign_ca(key, days=-1), pki.encode_key(key), NOW - 2 * 86400)
    handshake(tmp_path, ca.certificate, server(ca), client(ca))


@pytest.mark.parametrize(("path_length", "dedicated"), [(None, False), (0, True)])
def test_intermediate_ca_with_its_chain_in_any_order(tmp_path, path_length, dedicated):
    root_key, key = new_ec(), new_ec()
    root = foreign_ca(root_key, "root")
    own = foreign_ca(key, issuer=("root", root_key), path_length=path_length)
    ca = own_ca.adopt("prod", root + own, pki.encode_key(key), NOW, dedicated=dedicated)
    for trusted in (root, ca.certificate):
        handshake(tmp_path, trusted, server(ca), client(ca))


@pytest.mark.parametrize(
    ("options", "message"),
    [({"ca": False}, "may not sign"), ({"days": -1}, "valid only"), ({"path_length": 0}, "path")],
)
def test_unusable_own_ca(options, message):
    key = new_ec()
    with pytest.raises(PkiError, match=message):
        own_ca.adopt("prod", foreign_ca(key, **options), pki.encode_key(key), NOW)


def test_own_ca_with_the_wrong_files():
    certificate = foreign_ca(new_ec())
    for given, message in {
        (certificate, KEY): "does not belong",
        (KEY, KEY): "not a certificate",
        (certificate, certificate): "not a private key",
    }.items():
        with pytest.raises(PkiError, match=message):
            own_ca.adopt("prod", *given, NOW)


@pytest.mark.parametrize("layout", ["PKCS8", "TraditionalOpenSSL"])
def test_encrypted_key(layout):
    key = new_ec()
    encrypted = key.private_bytes(
        serialization.Encoding.PEM,
        getattr(serialization.PrivateFormat, layout),
        serialization.BestAvailableEncryption(b"right"),
    ).decode()
    assert own_ca.adopt("prod", foreign_ca(key), encrypted, NOW, b"right").chain
    for password, message in {None: "is encrypted", b"other": "is wrong"}.items():
        with pytest.raises(PkiError, match=message):
            own_ca.adopt("prod", foreign_ca(key), encrypted, NOW, password)
