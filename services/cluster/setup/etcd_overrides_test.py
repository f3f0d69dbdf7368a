import pytest

from services.cluster.secure.local import Process
from services.cluster.secure.machine_steps import obstacle
from services.cluster.setup import etcd_overrides, etcd_settings
from services.etcd.client.options.sources import parse
from services.etcd.daemon.config import configure
from services.lib.machine.identity import Identity

OWN = Identity("prod", "member", ("10.0.0.1",), "10.0.0.1")
SECURE = etcd_settings.environment(OWN, etcd_settings.InitialCluster(OWN.members, False))
OPEN = {
    "ETCD_NAME": "one",
    "ETCD_DISCOVERY": "http://10.0.0.9/token",
    "ETCD_ADVERTISE_CLIENT_URLS": "http://10.0.0.1:2379",
    "ETCD_LISTEN_PEER_URLS": "http://10.0.0.1:2380,http://10.0.0.1:7001",
}
ARGUMENTS = ["/usr/bin/python3", "-sP", "-m", "services.etcd.entry_point"]


@pytest.mark.parametrize(
    ("old", "added"),
    [
        ("http://0.0.0.0:2379,http://0.0.0.0:4001", {"0.0.0.0"}),
        ("http://10.0.0.1:2379", {"10.0.0.1", "127.0.0.1"}),
        ("http://localhost:2379, http://10.0.0.1:2379", {"localhost", "10.0.0.1"}),
        ("http://0.0.0.0:4001", {"10.0.0.1", "127.0.0.1"}),
        ("http://[::]:2379", {"[::]", "10.0.0.1", "127.0.0.1"}),
    ],
)
def test_the_transition_adds_tls_and_opens_nothing_else(old, added):
    running = OPEN | {"ETCD_LISTEN_CLIENT_URLS": old}
    variables = etcd_overrides.transitional(SECURE, running, ["10.0.0.1"])
    config = configure(parse([], running | variables))
    expected = {*old.replace(" ", "").split(","), *(f"https://{host}:2379" for host in added)}
    assert set(config.listen_client_urls) == expected
    assert config.advertise_client_urls == ("http://10.0.0.1:2379",)
    assert config.peer_listeners["https://10.0.0.1:2380"]
    assert etcd_overrides.transitional(SECURE, running | variables, ["10.0.0.1"]) == variables


def test_the_old_config_cannot_reopen_a_closed_member():
    old = OPEN | {
        "ETCD_LISTEN_CLIENT_HTTP_URLS": "http://0.0.0.0:1",
        etcd_overrides.DEFERRED: "true",
    }
    config = configure(parse([], old | etcd_overrides.final(SECURE)))
    urls = (*config.listen_client_urls, *config.listen_client_http_urls, *config.listen_peer_urls)
    assert all(url.startswith("https:") for url in (*urls, *config.advertise_client_urls))
    assert config.extra["strict_cert_auth"] and not config.extra["strict_cert_auth_deferred"]
    assert config.name == "one"


@pytest.mark.parametrize(
    ("etcd", "problem"),
    [
        (None, "not running"),
        (Process([*ARGUMENTS, "--name=one"], OPEN), "without flags"),
        (Process(ARGUMENTS, {"ETCD_CONFIG_FILE": "/etc/etcd.yaml"}), "config file"),
        (Process(ARGUMENTS, {"ETCD_LISTEN_PEER_URLS": "https://0.0.0.0:2380"}), "TLS already"),
        (Process(ARGUMENTS, SECURE), "secure cluster already"),
    ],
)
def test_settings_that_cannot_be_overridden_are_named(etcd, problem):
    assert problem in obstacle(etcd)


def test_a_member_at_any_stage_can_go_on():
    for variables in (
        {},
        etcd_overrides.transitional(SECURE, OPEN, []),
        etcd_overrides.final(SECURE),
    ):
        assert obstacle(Process(ARGUMENTS, OPEN | variables)) == ""
