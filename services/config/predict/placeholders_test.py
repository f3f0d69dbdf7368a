"""Placeholders, separators and passwords that a config's author has overlooked."""

import pytest

from services.config.predict.testkit import butane, cloud, file, messages, unit


def about(path, text, **more):
    return messages(butane(files=[file(path, text, **more)]))


@pytest.mark.parametrize("suffix", ["yaml", "yml", "ini", "xml", "properties", "py", "js", "env"])
def test_no_type_of_file_expands_a_variable_by_itself(suffix):
    assert "${db_address}, which was not" in about(f"/etc/app/app.{suffix}", "a: ${db_address}")


@pytest.mark.parametrize(
    ("path", "text"),
    [
        ("/opt/docker-compose.yml", "image: ${IMAGE}"),
        ("/etc/filebeat/filebeat.yml", "host: ${HOST}"),
        ("/etc/kubernetes/manifests/a.yaml", 'command: ["sh", "-c", "echo ${HOME}"]'),
        ("/opt/a.js", "log(`on ${port}`)"),
        ("/opt/a.xml", '<property name="logs"/><file>${logs}</file>'),
        ("/opt/a.env", "DATA=${HOME}/data"),
        ("/etc/confd/conf.d/a.toml", '[template]\ncheck_cmd = "nginx -t -c {{.src}}"'),
        ("/etc/confd/conf.d/a.toml", '[template]\ncheck_cmd = """\ntest -s {{ .src }}"""'),
    ],
)
def test_a_programs_own_syntax_is_no_placeholder(path, text):
    assert "filled in" not in about(path, text)


def test_other_placeholders_of_a_confd_resource_are_named():
    text = '[template]\ncheck_cmd = "test -s {{.src}}"\ndest = "{{ dest }}"'
    assert "{{ dest }}, which was not" in about("/etc/confd/conf.d/a.toml", text)


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ({"metadata": "zone=a;disk=ssd"}, "separate pairs with commas"),
        ({"metadata": "zone=a disk=ssd"}, "separate pairs with commas"),
        ({"metadata": "zone=a,role="}, "role has no value"),
        ({"metadata": "zone=a,zone=b"}, "zone has two values"),
        ({"etcd_servers": "http://a:2379;http://b:2379"}, "two URLs are read as one"),
    ],
)
def test_a_list_with_a_mistake_is_named(settings, expected):
    assert expected in messages(cloud(coreos={"fleet": settings}))


def test_a_password_that_every_user_can_read_is_named():
    path, text = "/etc/app.env", "UPDATE_SERVER_TOKEN=secret\n"
    assert "every user" not in about("/etc/coreos/update.conf", text)
    assert "every user can read UPDATE_SERVER_TOKEN" in about(path, text)
    assert "every user" not in about(path, text, mode=0o600)
    service = '[Service]\nExecStart=/bin/true\nEnvironment="A=b" "FLEET_ETCD_PASSWORD=secret"\n'
    found = messages(butane(units=[unit("a.service", service)]))
    assert "systemctl show" in found and "secret" not in found
