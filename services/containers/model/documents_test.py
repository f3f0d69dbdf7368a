"""Flags, requests and records."""

import json
from dataclasses import replace

import pytest

from services.containers.api.errors import Invalid
from services.containers.model import documents, names
from services.containers.model.container import Port, Volume, parse_ports, parse_volumes


def test_ports_are_internal_first_and_volumes_host_first():
    assert parse_ports(["80:8080, 443", "22:0"]) == (Port(80, 8080), Port(443), Port(22))
    assert parse_volumes(["/data/,/srv//www:/www:ro", "logs:/log:rw"]) == (
        Volume("/data"),
        Volume("/log", "logs"),
        Volume("/www", "/srv/www", read_only=True),
    )


@pytest.mark.parametrize(
    "text", ["", "0:80", "80:65536", "a", "53:53/sctp", "127.0.0.1:81:80", "1:2:3", "1:9,2:9"]
)
def test_bad_ports(text):
    with pytest.raises(Invalid):
        parse_ports([text])


@pytest.mark.parametrize("text", ["", "data", "/", "./a:/b", ":/b", "/a:/b:z", "/a\nb", "/a:/c,/c"])
def test_bad_volumes(text):
    with pytest.raises(Invalid):
        parse_volumes([text])


@pytest.mark.parametrize("name", ["", "-a", "..", "a/b", "a\n", "a%n", "$a", 'a"', "a@b", "a" * 64])
def test_bad_names_give_one_line(name):
    with pytest.raises(Invalid) as caught:
        names.check_name(name)
    assert "\n" not in caught.value.message


def test_a_volume_name_tells_its_owner():
    pairs = [("a", "/b/c"), ("a", "/b-c"), ("a.b", "/c"), ("a", "/é")]
    volumes = [names.volume_name(*pair) for pair in pairs]
    assert len(set(volumes)) == len(pairs)
    assert list(map(names.volume_owner, [*volumes, "ctr-data"])) == ["a", "a", "a.b", "a", ""]


@pytest.mark.parametrize(
    "fields",
    [
        {"Image": "--rm"},
        {"Image": "a\nb"},
        {"Prots": []},
        {"Command": "a b"},
        {"Command": ["a\0"]},
        {"Memory": "512"},
        {"Cpus": -1},
        {"StopTimeout": 4000},
        {"User": "a\nUser=b"},
        {"Networks": ["host"]},
        {"Networks": ["container:db"]},
        {"Secrets": [{"Name": "a,type=env", "Data": "YQ=="}]},
        {"Secrets": [{"Name": "../a", "Data": "YQ=="}]},
        {"Secrets": [{"Name": "a"}]},
        {"Image": "localhost/app", "AutoUpdate": True},
        {"Ports": [{"Internal": 53, "Protocol": "udp"}], "SocketActivation": True},
        {"SkipSocketProxy": True},
        {"SystemdSlice": "a\nUser=b"},
        {"HealthCheck": {"Path": "/"}},
        {"HealthCheck": {"Path": "/a\r\nb", "Port": 80}},
        {"Environment": {"Source": "file:///etc/hostname"}},
        {"Environment": {"Id": "../a"}},
    ],
)
def test_bad_requests(fields):
    with pytest.raises(Invalid):
        documents.install_request("web", {"Image": "nginx", **fields})


def test_a_record_keeps_everything_and_ignores_later_fields():
    request = {
        "image": "nginx",
        "Ports": [{"Internal": 80}],
        "NetworkLinks": [{"FromPort": 1, "ToHost": "db", "ToPort": 2}],
        "VolumeConfig": {"VolumeMounts": [{"Path": "/a", "HostPath": "/b", "ReadOnly": True}]},
        "HealthCheck": {"Path": "/up", "Command": "true"},
        "SystemdSlice": "container-large.slice",
    }
    container = replace(
        documents.install_request("web", request).container,
        ports=(Port(80, 4000, 30000),),
        image_id="0" * 64,
        image_volumes=("/data",),
        first_uid=1 << 30,
    )
    stored = json.loads(json.dumps(documents.to_record(container)))
    assert documents.from_record(stored | {"Later": 1}) == container


def test_ports_have_addresses_and_protocols():
    texts = ["53:53", "53:53/udp", "80:127.0.0.1:80", "80:[::1]:80"]
    assert list(map(str, parse_ports(texts))) == texts
    with pytest.raises(Invalid, match="given twice"):
        parse_ports(["80:127.0.0.1:80", "81:80"])


def test_only_settings_that_are_used_need_a_newer_gear():
    plain = documents.install_request("web", {"Image": "a", "StopTimeout": 10}).container
    assert documents.format_2_fields(plain) == []
    request = {
        "Image": "a",
        "Entrypoint": [],
        "Memory": "1.5g",
        "Networks": ["back"],
        "Secrets": [{"Name": "key", "Data": "AP8="}],
        "Ports": [{"Internal": 53, "Protocol": "udp"}],
    }
    container = documents.install_request("web", request).container
    assert documents.format_2_fields(container) == [*list(request)[1:-1], "Protocol"]
    assert (container.settings.memory, container.slice) == (1536 << 20, "container")
    assert (
        documents.from_record(json.loads(json.dumps(documents.to_record(container)))) == container
    )
