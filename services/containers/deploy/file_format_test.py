import json
import os
from pathlib import Path

import pytest

from services.containers.api.errors import Invalid
from services.containers.deploy import file_format, placement, result, source, wiring
from services.containers.deploy.testkit import component
from services.lib.text.redaction import shown_location

DB = component("db", 5432)


def placed(*containers, **fields):
    sites = {"a": placement.Site("a", {})}
    wanted = file_format.from_json({"Containers": list(containers), **fields})
    wanted = placement.assign_hosts(placement.choose_instances(wanted, (), sites), sites, {})
    return wiring.assign_addresses(placement.assign_ports(wanted, sites))


def addresses(wanted):
    return [
        f"{instance.ports[0].target.host}:{instance.ports[0].target.port}"
        for instance in wanted.instances
    ]


@pytest.mark.parametrize(
    ("rule", "expected"),
    [
        ({}, ["127.0.0.1:5432", "127.0.0.1:5433"]),
        ({"matchport": True}, ["127.0.0.1:5432", "127.0.0.2:5432"]),
        ({"nonlocal": True}, ["192.168.1.1:5432", "192.168.1.1:5433"]),
        ({"NONLOCAL": True, "MatchPort": True}, ["192.168.1.1:5432", "192.168.1.2:5432"]),
        ({"aliasports": [{"internal": 5432, "external": 80}]}, ["127.0.0.1:80", "127.0.0.2:80"]),
    ],
)
def test_self_links_get_the_addresses_that_geard_gives(rule, expected):
    wanted = placed(DB | {"Count": 2, "Links": [{"to": "db", **rule}]})
    assert addresses(wanted) == expected
    document = file_format.to_json(wanted)
    assert file_format.to_json(file_format.from_json(document)) == document


def test_only_the_listed_ports_are_linked():
    wanted = placed(component("web", Links=[{"To": "db", "Ports": [2]}]), component("db", 1, 2))
    links = wiring.links_of(wanted, wanted.instances[0], lambda _, to, port: (to.id, port.external))
    assert [link.compact for link in links] == ["127.0.0.1:2:db-1:4002"]


def test_an_address_stays_unless_the_rule_changes():
    ports = [{"Internal": 5432, "Target": {"Host": "127.0.0.1", "Port": 9}}]
    instances = [{"Id": "db-1", "From": "db", "On": "a", "Ports": ports}]
    assert addresses(placed(DB | {"Links": [{"To": "db"}]}, Instances=instances)) == ["127.0.0.1:9"]
    changed = DB | {"Links": [{"To": "db", "MatchPort": True}]}
    assert addresses(placed(changed, Instances=instances)) == ["127.0.0.1:5432"]


def alias(port):
    return [{"To": "db", "AliasPorts": [{"Internal": 5432, "External": port}]}]


@pytest.mark.parametrize(
    ("containers", "text"),
    [
        ([], "no Containers"),
        ([7], "container 1 must be a JSON object"),
        ([{"Name": "db"}], "container db has no Image"),
        ([DB | {"Cuont": 2}], "unknown field 'Cuont'"),
        ([DB | {"Count": "2"}], "must be an integer"),
        ([DB | {"Count": -1}], "negative"),
        ([DB | {"Count": 10**9}], "at most 1000"),
        ([DB | {"Name": "a b"}], "not a valid container name"),
        ([DB | {"Affinity": "near"}], "Affinity"),
        ([DB | {"Volumes": [{}]}], "list of strings"),
        ([DB, DB], "db is listed twice"),
        ([component("db", 70000)], "container db: the ports"),
        ([component("web", to="db")], "not in the deployment"),
        ([component("web", to="db"), component("db")], "no PublicPorts"),
        ([component("web", Links=[{"To": "db", "Ports": [1]}]), DB], "on port 1"),
        ([component(a, 1, to=b) for a, b in ("ab", "bc", "ca")], "cycle: a -> b -> c -> a"),
        ([component("a", Links=alias(1)), component("b", Links=alias(2)), DB], "both 1 and 2"),
    ],
)
def test_a_mistake_is_named_in_one_line(containers, text):
    with pytest.raises(Invalid, match=text) as raised:
        placed(*containers)
    assert "\n" not in raised.value.message


@pytest.mark.parametrize(
    ("data", "text"),
    [
        (b"", "not valid JSON at line 1"),
        (b'{\n"Containers": [,]}', "not valid JSON at line 2, column 16"),
        (b"[" * 100000, "nested too deeply"),
        (b'{"containers": [], "Containers": []}', "given twice"),
        (b"[]", "must be a JSON object"),
        (b"\xff", "not UTF-8"),
    ],
    ids=range(6),
)
def test_a_malformed_file(tmp_path, data, text):
    (tmp_path / "app.json").write_bytes(data)
    with pytest.raises(Invalid, match=f"app.json: .*{text}"):
        source.load(str(tmp_path / "app.json"))


def test_a_file_url_with_a_byte_order_mark_and_crlf(tmp_path):
    text = "\ufeff" + json.dumps({"containers": [DB]}, indent=1).replace("\n", "\r\n")
    (path := tmp_path / "my app.json").write_bytes(text.encode())
    assert list(source.load(path.as_uri()).components) == ["db"]
    assert source.default_name(path.as_uri()) == "my-app"


def test_a_url_is_shown_without_its_secrets():
    assert shown_location("https://a:b@example.org/x.json?token=c") == "https://example.org/x.json"


def test_results_are_private_with_variables_and_never_overwritten(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    wanted = placed(DB | {"Environment": [{"Name": "A", "Value": "secret"}]})
    first = result.write(wanted, "/elsewhere/app.json")
    second = result.write(wanted, str(first))
    assert sorted(os.listdir()) == [first.name, second.name]
    assert source.base_name(str(second)) == "app.json"
    assert second.stat().st_mode & 0o777 == 0o600
    assert result.locators(str(second)) == ["a/db-1"]
    Path("app.json").write_text(json.dumps({"Containers": [DB]}))
    with pytest.raises(Invalid, match="lists no deployed instances"):
        result.locators("app.json")
