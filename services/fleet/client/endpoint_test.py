"""Tests for connecting to the API: TLS, tokens, timeouts and invalid endpoints."""

import socket
import threading

import pytest

from services.fleet.api.access import Access, Role
from services.fleet.api.handler import Api
from services.fleet.api.inprocess import serving
from services.fleet.api.memory_backend import MemoryBackend
from services.fleet.client import ssh
from services.fleet.client.errors import FleetError
from services.fleet.ctl.program import main
from services.fleet.model import FleetMachine
from services.lib.transport.testkit_certs import write_pem
from services.lib.transport.tls import TlsConfig

MACHINES = (FleetMachine("1" * 32, "192.0.2.1"),)
LISTING = "MACHINE\t\tIP\t\tMETADATA\n11111111...\t192.0.2.1\t-\n"


def test_certificates(tmp_path, capsys):
    pem = write_pem(tmp_path)
    tls = TlsConfig(pem["certificate"], pem["key"], pem["ca"], client_certificate_required=True)
    with serving(Api(MemoryBackend(MACHINES)), "https://127.0.0.1:0", tls) as url:
        common = [f"--endpoint={url}", f"--ca-file={pem['ca']}", "list-machines"]
        credentials = [
            f"--cert-file={pem['client_certificate']}",
            f"--key-file={pem['client_key']}",
        ]
        assert main([*credentials, *common]) == 0
        assert capsys.readouterr().out == LISTING
        assert main(common) == 1
        assert main([f"--endpoint={url}", "list-machines"]) == 1
        assert "certificate verify failed" in capsys.readouterr().err


def test_tokens(tmp_path, capsys):
    import hashlib

    digest = hashlib.sha256(b"s3cret").hexdigest()
    access = Access(Role.NONE, tokens={digest: Role.VIEWER})
    (tmp_path / "token").write_text("s3cret\n")
    with serving(Api(MemoryBackend(MACHINES), lambda: access), "http://127.0.0.1:0") as url:
        assert main([f"--endpoint={url}", "list-machines", f"--token-file={tmp_path}/token"]) == 0
        assert capsys.readouterr().out == LISTING
        assert main([f"--endpoint={url}", "list-machines"]) == 1
        assert "the viewer role is required" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        ("--endpoint=/run/fleet.sock", "Unable to initialize client: URL scheme undefined"),
        ("--endpoint=unix://var/run/x", 'unable to connect to host "var" with scheme "unix"'),
        ("--endpoint=ftp://x", "ftp://x is not a valid endpoint"),
        ("--endpoint=http://x:y", "Unable to initialize client: http://x:y"),
        ("--endpoint=unix:///nowhere", "cannot connect to /nowhere: No such file or directory"),
        ("--driver=etcd", 'unrecognized driver "etcd"'),
        ("--token-file=/nowhere", "/nowhere cannot be read"),
    ],
)
def test_invalid_endpoint_flags(capsys, flags, message):
    assert main([flags, "list-units"]) == 1
    assert message in capsys.readouterr().err


def test_unresponsive_server_times_out(tmp_path, capsys):
    with socket.socket(socket.AF_UNIX) as silent:
        silent.bind(f"{tmp_path}/s")
        silent.listen()
        endpoint = f"--endpoint=unix://{tmp_path}/s"
        assert main([endpoint, "--request-timeout=0.1", "cat", "x"]) == 1
    assert "did not respond in time" in capsys.readouterr().err


def test_reconnects_after_a_closed_connection(tmp_path, capsys):
    """The server closes the connection after each response, without `Connection: close`."""
    with socket.socket(socket.AF_UNIX) as server:
        server.bind(f"{tmp_path}/s")
        server.listen()

        def serve():
            for _ in range(3):  # Two units and the list of machines.
                with server.accept()[0] as peer:
                    status = b"200 OK" if b"/machines" in peer.recv(1 << 16) else b"404 Not Found"
                    peer.sendall(b"HTTP/1.1 %b\r\nContent-Length: 2\r\n\r\n{}" % status)

        thread = threading.Thread(target=serve)
        thread.start()
        assert main([f"--endpoint=unix://{tmp_path}/s", "stop", "a", "b"]) == 0
        thread.join()
    assert capsys.readouterr().err == "Units not found in registry\n"


@pytest.mark.parametrize(
    ("text", "host", "port"),
    [
        ("h", "h", 22),
        ("h:23", "h", 23),
        ("192.0.2.1:23", "192.0.2.1", 23),
        ("2001:db8::1", "2001:db8::1", 22),
        ("[2001:db8::1]", "2001:db8::1", 22),
        ("[2001:db8::1]:23", "2001:db8::1", 23),
    ],
)
def test_addresses(text, host, port):
    assert ssh.address(text) == (host, port)


def test_empty_port_is_rejected():
    with pytest.raises(FleetError, match="has an invalid port"):
        ssh.address("host:")


def test_fails_over_to_the_first_endpoint_that_accepts(capsys):
    with (
        socket.socket() as closed,
        serving(Api(MemoryBackend(MACHINES)), "http://127.0.0.1:0") as url,
    ):
        closed.bind(("127.0.0.1", 0))
        down = f"http://127.0.0.1:{closed.getsockname()[1]}"
        assert main([f"--endpoint={down},{url}", "list-machines"]) == 0
        assert capsys.readouterr() == (LISTING, "")
        assert main([f"--endpoint={down},{down}", "list-machines"]) == 1
        assert capsys.readouterr().err.count("cannot connect to") == 2
