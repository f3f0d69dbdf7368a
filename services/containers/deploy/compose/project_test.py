import json
import os
from dataclasses import replace

import pytest

from services.containers.api.errors import Conflict, Invalid
from services.containers.client import Host
from services.containers.deploy import file_format, images, on_hosts, rollout, source, undo
from services.containers.deploy.compose import document, project
from services.containers.deploy.local_files import LocalFiles, with_copies
from services.containers.deploy.request import DeployRequest
from services.containers.deploy.testkit import FakeHosts
from services.containers.model.container import Volume

SHOP = """\
x-app: &app {image: "app:${TAG}", env_file: app.env}
services:
  web:
    <<: *app
    command: serve --name 'a b'
    ports: [8080:80, "127.0.0.1:22:22", 53:53/udp, 90-91:90-91, {target: 7, published: "7"}]
    environment: {MODE: no, FROM_SHELL: , ABSENT: }
    depends_on:
      migrate: {condition: service_completed_successfully}
    volumes: [./site.conf:/etc/site.conf:ro, /cache]
    deploy: {resources: {limits: {memory: 1g, cpus: "0.5"}}}
  migrate: {<<: *app, command: [migrate], depends_on: [db]}
  db:
    image: db:1
    volumes: [rows:/data]
    secrets: [password]
    healthcheck: {test: [CMD, ready], start_period: 1m}
    stop_grace_period: 1m30s
volumes:
  rows:
secrets:
  password: {file: password.txt}
"""
FILES = {
    ".env": "TAG=1",
    "app.env": "MODE=x\nKEY=hidden",
    "password.txt": "hidden",
    "site.conf": "a",
}


@pytest.fixture
def read(tmp_path, monkeypatch):
    (directory := tmp_path / "My Shop").mkdir()
    monkeypatch.setenv("FROM_SHELL", "s")
    for name in ("TAG", "ABSENT", "COMPOSE_PROJECT_NAME", "COMPOSE_PROFILES"):
        monkeypatch.delenv(name, raising=False)

    def read(text, **files):
        for name, content in (FILES | files | {"compose.yaml": text}).items():
            (directory / name).write_bytes(content.encode())
        return source.read(str(directory / "compose.yaml"))

    return read


def service(*lines):
    return "services:\n  a:\n    image: a\n" + "".join(f"    {line}\n" for line in lines)


@pytest.mark.parametrize("text", [SHOP, "\ufeff" + SHOP.replace("\n", "\r\n")], ids=["LF", "CRLF"])
def test_a_project(read, text):
    found = read(text)
    web, migrate, db = found.description.components.values()
    assert (found.description.name, found.warnings) == ("myshop", [])
    assert found.description.start_order() == ["db", "migrate", "web"]
    assert (web.template.image, migrate.is_job) == ("app:1", True)
    assert web.file_variables == {"FROM_SHELL": "s", "KEY": "hidden", "MODE": "no"}
    ports = "80:8080 22:127.0.0.1:22 53:53/udp 90:90 91:91 7:7"
    assert list(map(str, web.template.ports)) == ports.split()
    process = web.template.settings
    assert (process.command, process.memory, process.cpus) == (
        ("serve", "--name", "a b"),
        1 << 30,
        0.5,
    )
    assert [file.path for file in web.mounted_files] == ["/etc/site.conf"] and not process.secrets
    assert [volume.path for volume in db.template.volumes] == ["/data", "/run/secrets/password"]
    assert db.template.volumes[0] == Volume("/data", "myshop_rows")
    assert (db.template.health.timeout, db.template.settings.stop_timeout) == (240, 90)


def test_secrets_are_in_the_record_but_in_nothing_that_is_printed(read):
    wanted = read(SHOP).description
    copies = {
        name: replace(with_copies(component, None, is_remote=True), mounted_files=())
        for name, component in wanted.components.items()
    }
    wanted = replace(wanted, components=copies)
    shown = json.dumps(file_format.to_json(wanted))
    assert "hidden" not in shown and "aGlkZGVu" not in shown
    stored = file_format.from_json(json.loads(json.dumps(file_format.to_json(wanted, stored=True))))
    for name, component in wanted.components.items():
        assert replace(stored.components[name], secret_files=component.secret_files) == component


def test_a_project_runs_on_one_host_and_moves_as_a_whole(read, monkeypatch):
    hosts = FakeHosts()
    monkeypatch.setattr(images, "copy_image", hosts.copy_image)
    monkeypatch.setattr(rollout, "copy_volume", hosts.copy_volume)
    monkeypatch.setattr(undo, "copy_volume", hosts.copy_volume)
    order = DeployRequest(read(SHOP).description, "compose", [Host("one"), Host("two")])
    for _ in range(2):
        on_hosts.deploy(hosts, order, print)
    assert (hosts.names()[0], hosts.one.ran) == (
        ["myshop-db-1", "myshop-web-1"],
        ["myshop-migrate-1"],
    )
    (network,) = hosts.one.containers["myshop-db-1"].container.settings.networks
    assert network[:2] == ("myshop_default", ("db", "myshop-db-1"))
    hosts.one.volumes["myshop_rows"] = "orders"
    on_hosts.deploy(hosts, replace(order, moves={"web": Host("two")}), print)
    assert (hosts.names()[0], hosts.two.volumes["myshop_rows"], hosts.two.ran) == ([], "orders", [])
    external = read(SHOP.replace("  rows:\n", "  rows: {external: true}\n")).description
    with pytest.raises(Conflict, match="does not have the external volume rows"):
        on_hosts.deploy(hosts, replace(order, description=external), print)


@pytest.mark.parametrize(
    ("line", "problem"),
    [
        ("network_mode: host", "network_mode: this gives access to the host"),
        ("network_mode: service:b", "there is no service b"),
        ("network_mode: container:b", "access to another container's network"),
        ("network_mode: other", "supports the modes host, none, bridge"),
        ("extends: a", "the services extend each other"),
        ("extends: b", "no service 'b' to extend"),
        ("extends: {file: none.yaml, service: b}", "none.yaml: cannot be read"),
        ("extends: {file: 'oci://a.example/b', service: b}", "only local files"),
        ("security_opt: ['label:disable']", "this gives access to the host"),
        ("devices: [/dev/sda]", "devices: this gives access to the host"),
        ("volumse: [a:/b]", "volumse: gear does not support"),
        ("privileged: true", "privileged: this gives access to the host"),
        ("volumes: [rows:/data]", "'rows' is not among the volumes"),
        ("volumes: [/a:/b:U]", "the option 'U'"),
        ("volumes: [{type: volume, target: /a, volume: {subpath: b}}]", "subpath: gear does not"),
        ("networks: {default: {ipv4_address: 10.0.9}}", "'10.0.9' does not appear to be"),
        ("networks: [back]", "'back' is not among the networks"),
        ("ports: [99999]", "ports go from 1 to 65535"),
        ("ports: [1-3:1-2]", "the same length"),
        ("depends_on: [b]", "there is no service b"),
        ("env_file: none.env", "cannot be read"),
        ("image: b", "given twice"),
        ("user: ${ABSENT:?say who}", "ABSENT is required: say who"),
        ("mem_limit: lots", "not a size"),
        ("restart: sometimes", "'sometimes' is invalid"),
        ("command: echo 'a", "no closing quotation"),
        ("build: .", "Dockerfile does not exist"),
        ("ports: !other []", "the tag !other"),
        ("\tuser: a", "not valid YAML"),
    ],
)
def test_a_refusal_has_its_line(read, line, problem):
    with pytest.raises(Invalid, match=f"compose.yaml:4: .*{problem}"):
        read(service(line))


def test_what_gear_passes_over_is_named(read):
    text = (
        service("logging: {driver: none}", "user: $ABSENT") + "  b: {image: b, profiles: [debug]}"
    )
    found = read(text, **{"compose.override.yaml": ""})
    assert list(found.description.components) == ["a"]
    expected = (
        ":4: services.a.logging",
        "ABSENT is not set",
    )
    assert all(part in warning for part, warning in zip(expected, found.warnings, strict=True))


def test_a_service_may_use_the_image_that_another_builds(read):
    text = "services: {a: {image: app}, b: {image: app, build: {target: dev, args: [TAG]}}}"
    a, b = read(text, Dockerfile="FROM scratch").description.components.values()
    assert a.template.image == b.template.image == "localhost/app:latest"
    assert b.build[1:] == ("Dockerfile", "dev", (("TAG", "1"),))


def test_a_file_from_a_url_reads_no_local_file():
    with pytest.raises(Invalid, match="cannot name the local file"):
        project.read(service("env_file: /etc/hostname"), "URL", LocalFiles(None), {}, name="a")


def test_merges_cannot_make_a_small_file_endless(read):
    merges = "".join(f"x-{n + 1}: &a{n + 1} {{<<: [{f'*a{n}, ' * 50}]}}\n" for n in range(9))
    with pytest.raises(Invalid, match="more than 100000 values"):
        read(f"x-0: &a0 {{}}\n{merges}services: {{a: *a9}}")


def test_a_deployment_file_names_its_secrets_and_its_result_repeats_only_the_names(tmp_path):
    (tmp_path / "key").write_text("KEY=hidden")
    web = {"EnvironmentFiles": ["key"], "Secrets": [{"Name": "key", "File": "key"}]}
    (tmp_path / "app.json").write_text(
        json.dumps({"Containers": [{"Name": "a", "Image": "a", **web}]})
    )
    wanted = source.read(str(tmp_path / "app.json")).description
    assert wanted.components["a"].file_variables == {"KEY": "hidden"}
    text = json.dumps(file_format.to_json(wanted))
    assert "hidden" not in text and "Data" not in text
    (tmp_path / "result").write_text(text)
    assert source.read(str(tmp_path / "result")).description == wanted


def test_all_obstacles_are_reported_at_once_with_their_files(read):
    text = service("pid: host", "ports: [x, 99999]", "privileged: true", "volumes: [rows:/a]")
    with pytest.raises(Invalid) as raised:
        read(text, **{"compose.override.yml": "services:\n  a: {mem_limit: lots}\n  b: {}"})
    lines = raised.value.render().splitlines()
    places = [os.path.basename(line.split(": ")[1]) for line in lines if line.startswith("error: ")]
    assert sorted(places) == [
        "compose.override.yml:2",
        "compose.override.yml:3",
        *(f"compose.yaml:{line}" for line in (4, 5, 5, 6, 7)),
    ]


def test_a_key_in_an_anchor_gives_one_warning(read):
    assert len(read("x-a: &a {image: a, tty: true}\nservices: {a: *a, b: {<<: *a}}").warnings) == 1


def test_compose_file_chooses_the_files(read):
    files = {"prod.yaml": "services: {a: {volumes: [/srv:/data]}}", "compose.override.yaml": "["}
    found = read(service(), **files, **{".env": "COMPOSE_FILE=compose.yaml:prod.yaml"})
    assert found.description.components["a"].template.volumes == (Volume("/data", "/srv"),)
    with pytest.raises(Invalid, match="COMPOSE_FILE starts with"):
        read(service(), **{".env": "COMPOSE_FILE=prod.yaml"})


@pytest.mark.parametrize(
    "line", ["command: serve ${PW}", "healthcheck: {test: ask $PW}", "labels: {a: $PW}"]
)
def test_a_variable_that_becomes_public_is_named(read, line):
    (warning,) = read(service(line, "restart: always"), **{".env": "PW=hidden"}).warnings
    assert "the value of PW appears" in warning and "hidden" not in warning


def test_a_private_file_stays_private(read, tmp_path):
    (tmp_path / "key").write_text("hidden")
    (tmp_path / "key").chmod(0o600)
    found = read(service("volumes: [../key:/key:ro]")).description
    (secret,) = with_copies(found.components["a"], None, is_remote=True).template.settings.secrets
    assert (secret.mode, secret.uid) == (0o600, os.getuid())


@pytest.mark.parametrize("name", ["compose.yaml", ".env", "compose.override.yaml"])
def test_a_huge_file_is_not_read(tmp_path, name):
    (tmp_path / "compose.yaml").write_text(service())
    with (tmp_path / name).open("w") as file:
        file.truncate(3 << 30)
    with pytest.raises(Invalid, match=f"{name} is larger than"):
        source.read(str(tmp_path / "compose.yaml"))


def test_other_files_bring_their_own_paths_and_included_ones_their_variables(read, tmp_path):
    (tmp_path / ".env").write_text("TAG=2\nABSENT=own")
    part = "services: {db: {image: 'db:$TAG$ABSENT', volumes: [./rows:/data]}}"
    (tmp_path / "part.yaml").write_text(part)
    text = "include: [../part.yaml]\nservices: {a: {extends: {file: ../part.yaml, service: db}}}"
    db, a = (component.template for component in read(text).description.components.values())
    assert (db.image, a.image) == ("db:1own", "db:1")
    assert db.volumes == a.volumes == (Volume("/data", str(tmp_path / "rows")),)


def test_includes_cannot_be_endless(read):
    with pytest.raises(Invalid, match="include each other"):
        read("include: [compose.yaml]")
    files = {f"{n}.yaml": f"include: [{n + 1}.yaml, {n + 1}.yaml]" for n in range(20)}
    with pytest.raises(Invalid, match="can have 500 files"):
        read("include: [0.yaml]", **files)


@pytest.mark.parametrize("mode", ["service:vpn", "container:tunnel"])
def test_a_service_joins_the_network_of_another(mode):
    text = service(f"network_mode: {mode}") + "  vpn: {image: vpn, container_name: tunnel}"
    found = project.read(text, "URL", LocalFiles(None), {}, name="p")
    joiner = found.description.components["a"]
    assert (joiner.template.settings.network_owner, joiner.depends_on) == ("ctr-p-vpn-1", ("vpn",))


def test_a_typical_file_gets_no_warning(read):
    lines = ("container_name: a", "volumes: [./a:/a:z, ./b:/b:Z]", "healthcheck: {test: ok $TAG}")
    assert not read(service(*lines), **{"compose.override.yaml": ""}).warnings


def test_a_name_is_normalized_as_in_compose(read):
    found = read("name: My.Shop\n" + service())
    assert (found.description.name, found.written_name) == ("myshop", "My.Shop")


def test_the_documents_of_one_file_are_merged(read):
    found = read(service() + "---\nservices: {a: {user: b}}\n---\n")
    assert found.description.components["a"].template.settings.user == "b"


@pytest.mark.parametrize("line", ["user:\u00a0a\n    init: true", "user\u00a0: a"])
def test_a_no_break_space_is_named(read, line):
    with pytest.raises(Invalid, match=r"compose.yaml:4: .*U\+00A0"):
        read(service(line))


def test_too_many_values_are_refused_before_the_rest_is_parsed(read, monkeypatch):
    monkeypatch.setattr(document, "_MAX_VALUES", 100)
    with pytest.raises(Invalid, match="more than 100 values"):
        read("x-a: [" + "1," * 200 + "not closed")


def test_a_command_without_a_restart_policy_may_finish(read):
    assert read(service("command: seed")).description.components["a"].template.may_finish


def test_the_working_directory_may_select_files_below_it(read, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "prod.yaml").write_text("services: {a: {image: 'a:$TAG'}}")
    for first, image in (("My Shop/compose.yaml", "a:2"), ("other.yaml", "a")):
        (tmp_path / ".env").write_text(f"TAG=2\nCOMPOSE_FILE={first}:prod.yaml")
        assert read(service()).description.components["a"].template.image == image


@pytest.mark.parametrize("mode", ["'440'", "0440", "0o440", "288", "'${ABSENT:-440}'"])
def test_only_a_plain_number_is_a_decimal_mode(read, mode):
    text = service(f"secrets: [{{source: s, mode: {mode}}}]") + "secrets: {s: {content: x}}"
    assert read(text).description.components["a"].template.settings.secrets[0].mode == 0o440


def test_a_value_that_compose_would_rewrite_is_named(read):
    for value in ("True", "1.10", "022", "1_000", "2024-01-01", "1e3"):
        assert "rewrites it" in read(service(f"environment: {{A: {value}}}")).warnings[0]
    assert not read(service("environment: {A: true, B: '022', C: 0, D: 1.5, E: 0.0.0.0}")).warnings


def test_a_generated_file_may_have_the_syntax_of_json(read):
    assert read(json.dumps({"services": {"a": {"image": "a"}}})).is_compose
