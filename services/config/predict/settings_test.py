import pytest

from services.config.predict import settings
from services.etcd.client.options import sources
from services.etcd.daemon import config
from services.fleet.client import fleet_conf
from services.fleet.client import settings as fleet
from services.lib.errors import StrakeError

VALUES = (
    "1", "2", "30s", "1.5", "-1", "2000", "99999", "true", "maybe", "off", "on", "new", "a=b,c=d",
    "a=b,c", "=b", "10.0.0.1:2379", "http://10.0.0.1:2379", "http://10.0.0.1", "http://host:2379",
    "http://10.0.0.1:2379/v2", "https://[::1]:1,http://localhost:2", '["http://a:1"]', "[http://a",
    "a=http://10.0.0.1:2380", "a=10.0.0.1",
)  # fmt: skip
NAMES = (
    "ETCD_ADVERTISE_CLIENT_URLS", "ETCD_CLIENT_CERT_AUTH", "ETCD_DISCOVERY",
    "ETCD_DISCOVERY_FALLBACK", "ETCD_ELECTION_TIMEOUT", "ETCD_ENABLE_V2", "ETCD_HEARTBEAT_INTERVAL",
    "ETCD_INITIAL_ADVERTISE_PEER_URLS", "ETCD_INITIAL_CLUSTER", "ETCD_INITIAL_CLUSTER_STATE",
    "ETCD_LISTEN_CLIENT_URLS", "ETCD_LISTEN_METRICS_URLS", "ETCD_LISTEN_PEER_URLS",
    "ETCD_PEER_CLIENT_CERT_AUTH", "ETCD_PROXY", "ETCD_QUOTA_BACKEND_BYTES", "ETCD_SNAPSHOT_COUNT",
    *(f"FLEET_{name.upper()}" for name in fleet_conf.PARSERS),
)  # fmt: skip


def is_accepted(variables):
    try:
        fleet.read("", variables)
        config.configure(sources.parse([], variables))
    except StrakeError:
        return False
    return True


@pytest.mark.costly
@pytest.mark.parametrize("name", NAMES)
def test_check_accepts_the_values_that_the_programs_accept(name):
    for value in VALUES:
        variables = {"ETCD_ADVERTISE_CLIENT_URLS": "http://a:1", name: value}
        assert (not list(settings.problems(variables))) is is_accepted(variables), value


@pytest.mark.parametrize(
    "variables",
    [
        {"ETCD_LISTEN_CLIENT_URLS": "http://0.0.0.0:2379"},
        {"ETCD_PEER_CERT_FILE": "/etc/a.pem"},
        {"ETCD_DISCOVERY": "https://a/b", "ETCD_INITIAL_CLUSTER": "a=http://a:1"},
    ],
)
def test_conflicting_settings(variables):
    assert list(settings.problems(variables)) and not is_accepted(variables)
    assert not list(settings.problems(variables, has_flags=True))


@pytest.mark.parametrize(
    ("variables", "accepted"),
    [
        ({"ETCD_PROXY": "on", "ETCD_NAME": "b", "ETCD_INITIAL_CLUSTER": "a=http://a:1"}, True),
        ({"ETCD_DISCOVERY": "https://a/b"}, True),
        ({"ETCD_DISCOVERY": "https://a/b", "ETCD_DISCOVERY_FALLBACK": "exit"}, False),
    ],
)
def test_proxy_advertises_nothing(variables, accepted):
    variables = {"ETCD_LISTEN_CLIENT_URLS": "http://0.0.0.0:2379", **variables}
    assert (not list(settings.problems(variables))) is is_accepted(variables) is accepted
