import json
from functools import partial
from itertools import combinations

import pytest
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.utils import decode_dss_signature

from services.config.encryption import clevis, jwe, tang
from services.config.errors import ConfigError

CURVE = ec.SECP521R1()


class Server:
    """The server's half of Tang. A small private key keeps its multiplication simple."""

    def __init__(self, url, secret):
        self.url, self.secret, self.requests = url, secret, []
        signing = ec.generate_private_key(CURVE)
        keys = [
            {**tang.to_jwk("P-521", key.public_key()), "key_ops": [use]}
            for key, use in (
                (signing, "verify"),
                (ec.derive_private_key(secret, CURVE), "deriveKey"),
            )
        ]
        self.thumbprint = tang.thumbprint(keys[0])
        payload, protected = jwe.encode(json.dumps({"keys": keys}).encode()), jwe.encode(b"{}")
        der = signing.sign(f"{protected}.{payload}".encode(), ec.ECDSA(hashes.SHA512()))
        signature = jwe.encode(b"".join(n.to_bytes(66, "big") for n in decode_dss_signature(der)))
        self.signed = {"payload": payload, "protected": protected, "signature": signature}
        self.encrypt = partial(tang.encrypt, url, self.thumbprint, json.dumps(self.signed).encode())

    def respond(self, body):
        self.requests.append(body)
        prime = 2**521 - 1
        x, y = (int.from_bytes(jwe.decode(json.loads(body)[name]), "big") for name in "xy")
        for _ in range(self.secret.bit_length() - 1):
            slope = (3 * x * x - 3) * pow(2 * y, -1, prime)
            doubled = (slope * slope - 2 * x) % prime
            x, y = doubled, (slope * (x - doubled) - y) % prime
        point = ec.EllipticCurvePublicNumbers(x, y, CURVE).public_key()
        return json.dumps(tang.to_jwk("P-521", point)).encode()


def network(*servers):
    def post(url, body):
        for server in servers:
            if url.startswith(f"{server.url}/rec/"):
                return server.respond(body)
        raise ConfigError(f"{url}: connection refused")

    return post


@pytest.fixture
def servers():
    return [Server(f"http://tang{n}", 4 << n) for n in range(3)]


@pytest.mark.parametrize("threshold", [1, 2, 3])
def test_exactly_the_threshold_of_servers_is_needed(servers, threshold):
    sealed = clevis.split(b"key", [server.encrypt for server in servers], threshold)
    sealed = jwe.from_json(jwe.to_json(sealed))
    for up in combinations(servers, threshold):
        assert clevis.decrypt(sealed, network(*up)) == b"key"
        with pytest.raises(ConfigError, match=f"{threshold - 1} of {threshold} .*refused"):
            clevis.decrypt(sealed, network(*up[1:]))


def test_requests_are_blinded(servers):
    sealed = servers[0].encrypt(b"key")
    for _ in range(8):
        assert tang.decrypt(sealed, network(servers[0])) == b"key"
    assert len(set(servers[0].requests)) == 8


def test_advertisement_must_be_signed_by_the_trusted_key(servers):
    one, two, _ = servers
    for signed in (two.signed, {**one.signed, "signature": two.signed["signature"]}):
        with pytest.raises(ConfigError, match="is not signed by the key"):
            tang.encrypt(one.url, one.thumbprint, json.dumps(signed).encode(), b"key")


@pytest.mark.parametrize("body", [b"", b"<html>", b"[]", b"{}", b'{"x": "AA", "y": "AA"}'])
def test_garbage_from_a_server_is_one_error(servers, body):
    with pytest.raises(ConfigError, match="no valid Tang advertisement"):
        tang.encrypt("http://t", "x", body, b"key")
    with pytest.raises(ConfigError, match="does not decrypt"):
        clevis.decrypt(servers[0].encrypt(b"key"), lambda *_: body)


def test_damaged_token():
    with pytest.raises(ConfigError, match="damaged"):
        clevis.decrypt("e30....")
