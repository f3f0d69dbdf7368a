"""Test the timestamp authority with OpenSSL, which creates requests and verifies responses."""

import datetime
from pathlib import Path

import pytest
from asn1crypto import tsp
from cryptography.hazmat.primitives.serialization import Encoding

from release.signing.sigstore.testkit import openssl
from services.lib.proc import ProgramFailed
from tests.harness.mocks.sigstore.timestamps import TimestampAuthority


class Client:
    """An RFC 3161 client built on `openssl ts`."""

    def __init__(self, directory: Path, timestamps: TimestampAuthority) -> None:
        self.data, self.query = directory / "data", directory / "query.tsq"
        self.response, self.root = directory / "answer.tsr", directory / "root.pem"
        self.data.write_bytes(b"bits")
        self._stamps = timestamps
        self.root.write_bytes(timestamps.chain[1].public_bytes(Encoding.PEM))
        self._leaf = directory / "leaf.pem"
        self._leaf.write_bytes(timestamps.chain[0].public_bytes(Encoding.PEM))

    def request(self, *options: str) -> None:
        files = ("-data", self.data, "-out", self.query)
        openssl("ts", "-query", "-sha256", *files, *options)
        self.response.write_bytes(self._stamps.respond(self.query.read_bytes()))

    def check(self) -> str:
        argv: list[str | Path] = [
            "ts", "-verify",
            "-data", self.data,
            "-in", self.response,
            "-CAfile", self.root,
            "-untrusted", self._leaf,
        ]  # fmt: skip
        return openssl(*argv).text


@pytest.fixture
def client(tmp_path: Path) -> Client:
    return Client(tmp_path, TimestampAuthority())


@pytest.mark.parametrize("options", [("-cert",), ("-cert", "-no_nonce")], ids=["nonce", "none"])
def test_openssl_accepts_the_response(client: Client, options: tuple[str, ...]) -> None:
    client.request(*options)
    assert "Verification: OK" in client.check()


def test_timestamp_does_not_match_a_modified_file(client: Client) -> None:
    client.request("-cert")
    client.data.write_bytes(b"other bits")
    with pytest.raises(ProgramFailed, match="mismatch|FAILED|failed"):
        client.check()


def test_timestamp_does_not_verify_with_another_root(client: Client) -> None:
    client.request("-cert")
    client.root.write_bytes(TimestampAuthority().chain[1].public_bytes(Encoding.PEM))
    with pytest.raises(ProgramFailed):
        client.check()


def test_response_has_the_time_and_a_serial_number(client: Client) -> None:
    before = datetime.datetime.now(datetime.UTC).replace(microsecond=0)
    serials = []
    for _ in range(2):
        client.request("-cert")
        response = tsp.TimeStampResp.load(client.response.read_bytes())
        token = response["time_stamp_token"]["content"]["encap_content_info"]["content"].parsed
        assert before <= token["gen_time"].native <= datetime.datetime.now(datetime.UTC)
        serials.append(token["serial_number"].native)
    assert serials == [1, 2]


@pytest.mark.parametrize("request_", [b"", b"x", b"\x30\x00"])
def test_malformed_request_is_rejected(request_: bytes) -> None:
    with pytest.raises(ValueError):
        TimestampAuthority().respond(request_)
