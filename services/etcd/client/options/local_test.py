import datetime

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ed25519

from services.etcd.client.options.local import DEFAULT_URL, LocalEtcd, allows_client_use


def test_flags_override_variables_and_those_of_a_wrapper_are_skipped():
    arguments = "wrap --net=host -- -advertise-client-urls https://a:1 --auto-tls --name".split()
    etcd = LocalEtcd.read(
        arguments,
        {
            "ETCD_ADVERTISE_CLIENT_URLS": "http://other:2",
            "ETCD_LISTEN_CLIENT_URLS": "https://[::]:1,http://0.0.0.0:3",
            "ETCD_INITIAL_CLUSTER": "b=http://b:2380,c=http://localhost:2380",
        },
    )
    assert etcd.client_urls == ("http://127.0.0.1:3", "https://a:1", "https://[::1]:1")
    assert etcd.cluster_urls == ("https://b:1",)
    assert etcd.uses_tls and etcd.is_self_signed


def test_settings_of_etcd_0_4():
    etcd = LocalEtcd.read(["-addr=a:4001", "-cert-file=/c", "-key-file=/k", "-ca-file=/ca"], {})
    assert etcd.client_urls[0] == "https://a:4001"
    assert (etcd.ca_file, etcd.client_certificate()) == ("/ca", ("/c", "/k"))


def test_a_config_file_replaces_the_rest_even_if_it_is_broken(tmp_path):
    file = tmp_path / "etcd.yml"
    environ = {"ETCD_CONFIG_FILE": str(file), "ETCD_LISTEN_CLIENT_URLS": "http://a:1"}
    file.write_text("peer-transport-security: {trusted-ca-file: /ca}")
    assert LocalEtcd.read([], environ).ca_file == "/ca"
    file.write_text("peer-transport-security: [1]")
    assert LocalEtcd.read([], environ).client_urls == (DEFAULT_URL,)


def test_a_members_data_takes_precedence_over_the_proxy_setting(tmp_path):
    etcd = LocalEtcd.read(["--proxy=on", f"--data-dir={tmp_path}"], {})
    assert etcd.is_proxy() and not etcd.has_data()
    (tmp_path / "member").mkdir()
    (tmp_path / "member" / "identity").touch()
    assert etcd.has_data() and not etcd.is_proxy()


@pytest.mark.parametrize("critical", [False, True])
@pytest.mark.parametrize(
    ("uses", "is_allowed"),
    [([], True), (["SERVER_AUTH"], False), (["SERVER_AUTH", "CLIENT_AUTH"], True)],
)
def test_a_servers_certificate_is_not_offered_by_a_client(tmp_path, uses, critical, is_allowed):
    key, name = ed25519.Ed25519PrivateKey.generate(), x509.Name.from_rfc4514_string("CN=a")
    day = datetime.datetime(2030, 1, 1, tzinfo=datetime.UTC)
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, day, day)
    if uses:
        usage = x509.ExtendedKeyUsage([getattr(x509.ExtendedKeyUsageOID, use) for use in uses])
        builder = builder.add_extension(x509.BasicConstraints(False, None), True)
        builder = builder.add_extension(usage, critical)
    pem = builder.sign(key, None).public_bytes(serialization.Encoding.PEM)
    (tmp_path / "whole").write_bytes(b"a comment\n" + pem.replace(b"\n", b"\r\n"))
    assert allows_client_use(tmp_path / "whole") == is_allowed
    (tmp_path / "cut").write_bytes(pem[:90])
    assert allows_client_use(tmp_path / "cut") and allows_client_use(tmp_path / "absent")
