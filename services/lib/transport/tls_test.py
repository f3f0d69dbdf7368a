from __future__ import annotations

import http.client
import ssl
from contextlib import closing
from dataclasses import replace
from pathlib import Path

from services.lib.transport.testkit_certs import write_pem
from services.lib.transport.testkit_service import TIMEOUT, running
from services.lib.transport.tls import TlsConfig, TlsError, make_context

SIGNED_WITH_SHA1 = """\
-----BEGIN CERTIFICATE-----
MIIBDDCBtAIBATAJBgcqhkjOPQQBMBExDzANBgNVBAMMBm9sZC1jYTAgFw0yNjEy
MjYyMTExMDRaGA8yMTI2MTIwMjIxMTEwNFowFDESMBAGA1UEAwwJbG9jYWxob3N0
MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAEQJNs2wgmyWafpXAd+4ee1Wsb5YRd
6+16RAGSmMYnEl5QoVZz5Om5cbo0rIx5FvDzwYQ4xrkc8MyMs3idop/yBDAJBgcq
hkjOPQQBA0gAMEUCIFEOmdxT+QEsGrRBFKxhPCt7pVS0LVmWCM0GhCzadDUqAiEA
tgzpoNupDH7pa6+TsKyXlH3LY9vH9rVVPE6FJTj9BPg=
-----END CERTIFICATE-----
"""


def test_sha1_certificate_is_served_unless_clients_are_verified(tmp_path):
    pem = write_pem(tmp_path)
    Path(pem["certificate"]).write_text(SIGNED_WITH_SHA1)
    config = TlsConfig(pem["certificate"], pem["key"])
    context = ssl.create_default_context()
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    with running(tls=config) as server:
        client = http.client.HTTPSConnection(
            "127.0.0.1", server.port, timeout=TIMEOUT, context=context
        )
        with closing(client):
            client.request("GET", "/a")
            assert client.getresponse().read() == b"GET /a 0 1.1"
    # Some versions of OpenSSL accept a self-signed SHA-1 certificate at their default level.
    try:
        outcome = make_context(replace(config, client_ca=pem["ca"])).security_level
    except TlsError as error:
        outcome = error.message
    default_level = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).security_level
    assert outcome in (default_level, f"{config.certificate} is signed with SHA-1 or MD5")
