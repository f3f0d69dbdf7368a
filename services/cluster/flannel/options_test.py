import json
import re

import pytest

from services.cluster.flannel.options import OptionError, Options, parse, usage


def test_flags_win_over_variables():
    variables = {
        "FLANNELD_IP_MASQ": "true",
        "FLANNELD_IFACE": "eth9",
        "FLANNELD_ETCD_ENDPOINTS": "http://a:2379, b:4001\r",
        "FLANNELD_PUBLIC_IP": "",
    }
    options, notes = parse(["-ip-masq=false", "--iface", "eth0", "-iface=192.0.2.1"], variables)
    endpoints = ("http://a:2379", "http://b:4001")
    assert (options, notes) == (Options(endpoints, iface=("eth0", "192.0.2.1")), [])
    assert Options.from_json(json.loads(json.dumps(options.to_json())) | {"newer": 1}) == options


def test_settings_without_effect_are_named():
    _, notes = parse(["-v", "2", "--logtostderr"], {"FLANNELD_IFCAE": "eth0"})
    assert [note.split()[0] for note in notes] == ["--v", "--logtostderr", "FLANNELD_IFCAE"]


@pytest.mark.parametrize(
    ("argv", "message"),
    [
        ("--bogus=1", "not defined: -bogus"),
        ("--ip-masq false", "unexpected argument"),
        ("--ip-masq=maybe", "true or false"),
        ("--iface", "needs an argument"),
        ("--iface-regex=(", "for flag -iface-regex"),
        ("--public-ip=$public_ipv4", "-public-ip"),
        ("--subnet-lease-renew-margin=1440", "from 1 to 1439"),
        ("--etcd-endpoints=ftp://a", "expected URLs"),
        ("--etcd-endpoints=http://a:port", "-etcd-endpoints"),
        ("--etcd-certfile=/a", "together"),
        ("--kube-subnet-mgr", "only in etcd"),
    ],
)
def test_invalid_flags(argv, message):
    with pytest.raises(OptionError) as raised:
        parse(argv.split(), {})
    assert re.search(message, raised.value.render())


def test_help():
    assert parse(["-h"], {})[0].help
    assert "(default: /run/flannel/subnet.env)" in usage()
