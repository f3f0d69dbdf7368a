"""Test the logs with RFC 6962's reference test vectors and an independent proof verifier."""

import base64
import datetime
import hashlib
import json

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, load_der_public_key
from hypothesis import given
from hypothesis import strategies as st

from tests.harness.mocks.sigstore.authority import self_signed
from tests.harness.mocks.sigstore.logs import CertificateLog, Key, SignatureLog, _path, _root

_ENTRIES = (
    "", "00", "10", "2021", "3031", "40414243", "5051525354555657",
    "606162636465666768696a6b6c6d6e6f",
)  # fmt: skip
_ROOTS = (
    "6e340b9cffb37a989ca544e6bb780a2c78901d3fb33738768511a30617afa01d",
    "fac54203e7cc696cf0dfcb42c92a1d9dbaf70ad9e621f4bd8d98662f00e3c125",
    "aeb6bcfe274b70a14fb067a5e5578264db0fa9b51af5e0ba159158f329e06e77",
    "d37ee418976dd95753c1c73862b9398fa2a2cf9b4ff0fdfe8b30cd95209614b7",
    "4e3bbb1f7b478dcfe71fb631631519a3bca12c9aefca1612bfce4c13a86264d4",
    "76e67dadbcdf1e10e1b74ddc608abd2f98dfb16fbce75277b5232a127f2087ef",
    "ddb89be403809e325750d3d263cd78929c2942b7942a34b77e122c9594a74c8c",
    "5dc9da79a70659a9ad559cb701ded9a2ab9d823aad2f4960cfe370eff4604328",
)


def leaf(data: bytes) -> bytes:
    return hashlib.sha256(b"\0" + data).digest()


def root_from_path(index: int, size: int, node: bytes, path: list[bytes]) -> bytes:
    """Compute the root hash from an audit path (RFC 9162, section 2.1.3.2)."""
    first, last = index, size - 1
    for other in path:
        assert last > 0, "the path is too long"
        if first & 1 or first == last:
            node = hashlib.sha256(b"\1" + other + node).digest()
            while not first & 1 and first:
                first, last = first >> 1, last >> 1
        else:
            node = hashlib.sha256(b"\1" + node + other).digest()
        first, last = first >> 1, last >> 1
    assert last == 0, "the path is too short"
    return node


@pytest.mark.parametrize("size", range(1, 9))
def test_root_hashes_match_the_reference(size: int) -> None:
    leaves = [leaf(bytes.fromhex(entry)) for entry in _ENTRIES[:size]]
    assert _root(leaves).hex() == _ROOTS[size - 1]


@given(st.integers(1, 70), st.data())
def test_every_audit_path_leads_to_the_root(size: int, data: st.DataObject) -> None:
    leaves = [leaf(bytes([number])) for number in range(size)]
    index = data.draw(st.integers(0, size - 1))
    assert root_from_path(index, size, leaves[index], _path(index, leaves)) == _root(leaves)


class Signer:
    """A client that has a certificate and proposes log entries."""

    def __init__(self) -> None:
        self.key = ec.generate_private_key(ec.SECP256R1())
        self.pem = self_signed("somebody", self.key).public_bytes(Encoding.PEM)

    def proposal(self, data: bytes, signed: bytes | None = None) -> dict[str, object]:
        signature = self.key.sign(data if signed is None else signed, ec.ECDSA(SHA256()))
        content = base64.b64encode(signature).decode()
        return {
            "apiVersion": "0.0.1",
            "kind": "hashedrekord",
            "spec": {
                "data": {
                    "hash": {"algorithm": "sha256", "value": hashlib.sha256(data).hexdigest()}
                },
                "signature": {
                    "content": content,
                    "publicKey": {"content": base64.b64encode(self.pem).decode()},
                },
            },
        }


def check(key: Key, signature: bytes, data: bytes) -> None:
    """Verify a signature of a log. Raises InvalidSignature."""
    public = load_der_public_key(key.der)
    assert isinstance(public, ec.EllipticCurvePublicKey)
    public.verify(signature, data, ec.ECDSA(SHA256()))


def test_entries_get_an_inclusion_proof_and_a_checkpoint() -> None:
    log, signer = SignatureLog(), Signer()
    for number in range(5):
        ((identifier, entry),) = log.add(signer.proposal(b"%d" % number)).items()
        assert isinstance(entry, dict)
        document = json.loads(json.dumps(entry))
        proof = document["verification"]["inclusionProof"]
        body = base64.b64decode(document["body"])
        assert identifier == leaf(body).hex()
        assert (document["logIndex"], proof["treeSize"]) == (number, number + 1)
        root_hash = root_from_path(
            number, number + 1, leaf(body), [bytes.fromhex(h) for h in proof["hashes"]]
        )
        assert root_hash.hex() == proof["rootHash"]
        text, _, signatures = proof["checkpoint"].partition("\n\n")
        origin, size, root = text.split("\n")
        assert (origin, size) == ("log.example.org - 1", str(number + 1))
        assert base64.b64decode(root) == root_hash
        signed = base64.b64decode(signatures.split()[2])
        assert signed[:4] == log.key.id[:4]
        check(log.key, signed[4:], f"{text}\n".encode())


def test_invalid_entries_are_not_logged() -> None:
    log, signer = SignatureLog(), Signer()
    with pytest.raises(ValueError, match="wrong signature"):
        log.add(signer.proposal(b"one", b"two"))
    with pytest.raises(ValueError, match="malformed"):
        log.add({"kind": "hashedrekord"})
    with pytest.raises(ValueError, match="not logged"):
        log.add({"kind": "intoto"})
    ((_, entry),) = log.add(signer.proposal(b"one")).items()
    assert isinstance(entry, dict)
    assert entry["logIndex"] == 0


def test_sct_has_the_format_of_rfc_6962() -> None:
    log = CertificateLog()
    now = datetime.datetime(2026, 11, 21, 12, tzinfo=datetime.UTC)
    stamp = log.sign(b"tbs", b"i" * 32, now)
    assert (stamp[0], stamp[1:33]) == (0, log.key.id)
    assert int.from_bytes(stamp[33:41]) == int(now.timestamp()) * 1000
    assert stamp[41:45] == b"\0\0\4\3"
    signed = b"\0\0" + stamp[33:41] + b"\0\1" + b"i" * 32 + b"\0\0\3tbs\0\0"
    assert int.from_bytes(stamp[45:47]) == len(stamp[47:])
    check(log.key, stamp[47:], signed)


def test_signer_has_a_valid_certificate() -> None:
    assert x509.load_pem_x509_certificate(Signer().pem).subject
