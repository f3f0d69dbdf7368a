import socket
import ssl

import pytest

from services.lib.certificates.testkit_tls import private_server
from services.lib.http.tls import client_context


@pytest.fixture
def server(tmp_path):
    with private_server(tmp_path) as running:
        yield running


def handshake(server, context, name="127.0.0.1"):
    with (
        socket.create_connection(("127.0.0.1", server.port)) as sock,
        context.wrap_socket(sock, server_hostname=name) as secured,
    ):
        return secured.getpeercert()["subject"]


def test_a_private_ca_without_key_usage_is_accepted(server):
    subject = ((("commonName", "server"),),)
    assert handshake(server, client_context(ca_file=str(server.ca_file))) == subject
    assert handshake(server, client_context(extra_cas=server.ca_file.read_text())) == subject


def test_strict_verification_would_reject_that_ca(server):
    context = client_context(ca_file=str(server.ca_file))
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    with pytest.raises(ssl.SSLCertVerificationError):
        handshake(server, context)


def test_an_unknown_ca_is_rejected(server):
    with pytest.raises(ssl.SSLCertVerificationError):
        handshake(server, client_context())


def test_a_wrong_host_name_is_rejected(server):
    with pytest.raises(ssl.SSLCertVerificationError, match="mismatch"):
        handshake(server, client_context(ca_file=str(server.ca_file)), "other.example")
