import pytest

from services.cluster.setup import configs
from services.config.predict.testkit import butane, cloud, messages

PLAIN = {"listen-client-urls": "http://0.0.0.0:2379", "advertise-client-urls": "http://a:2379"}
TLS = {**PLAIN, "listen-client-urls": "https://0.0.0.0:2379"}
MUTUAL = {**TLS, "trusted-ca-file": "/etc/ssl/certs/ca-certificates.crt"}
FLAGS = "[Service]\nExecStart=\nExecStart=/usr/bin/etcd --listen-peer-urls http://0.0.0.0:2380"


def config(*started, **sections):
    units = [{"name": f"{name}.service", "command": "start"} for name in started]
    return cloud(coreos={**sections, "units": units})


def with_flags():
    drop_in = {"name": "flags.conf", "contents": FLAGS}
    return butane(units=[{"name": "etcd.service", "enabled": True, "dropins": [drop_in]}])


@pytest.mark.parametrize(
    ("text", "warning"),
    [
        (config("etcd2", "fleet", etcd2=PLAIN), "reach etcd can run programs as root"),
        (config("etcd2", etcd2=TLS), "can change its keys"),
        (config("etcd", etcd={"addr": "$private_ipv4:4001"}), "can change its keys"),
        (
            config("etcd2", etcd2={**MUTUAL, "listen-peer-urls": "http://$private_ipv4:2380"}),
            "keys",
        ),
        (with_flags(), "can change its keys"),
        (config("etcd2", "fleet"), "every local user"),
        (config("fleet", fleet={"etcd-servers": "https://10.0.0.1:2379"}), "every local user"),
    ],
)
def test_an_open_cluster_gets_one_warning(text, warning):
    found = messages(text)
    assert found.count("the cluster is open") == 1
    assert warning in found and "`fleetctl secure`" in found and "error" not in found


@pytest.mark.parametrize(
    "text",
    [
        config("etcd2"),
        config(etcd2=PLAIN),
        config("etcd2", "fleet", etcd2=MUTUAL, fleet={"etcd-certfile": "/etc/own.crt"}),
        configs.worker_config("token"),
        configs.worker_config("token", butane=True),
    ],
)
def test_other_configs_get_none(text):
    assert "is open" not in messages(text)
