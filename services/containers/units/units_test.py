"""The derived files."""

import shlex
from dataclasses import replace

from services.containers import units
from services.containers.model.container import Container, Health, Port, Volume
from services.containers.model.settings import Network, Settings
from services.containers.units import quadlet, sockets, syntax

WEB = Container("web", "nginx", (Port(80, 8080, 30000),), image_id="0" * 64, started=True)


def options(container):
    lines = quadlet.text(container).splitlines()
    values = [line.removeprefix("PodmanArgs=") for line in lines if line.startswith("PodmanArgs=")]
    return [word for value in values for word in shlex.split(value)]


def test_text_is_quoted_against_specifiers_variables_and_line_breaks():
    volume = Volume("/a b", "/%n $HOME \"'\\")
    found = options(replace(WEB, volumes=(volume,), health=Health('echo "$A"\n%i')))
    assert "--volume=/%%n $$HOME \"'\\:/a b:rw" in found
    assert r'--health-cmd=["CMD-SHELL", "echo \"$$A\"\n%%i"]' in found


def test_values_with_line_breaks_stay_out_of_the_environment_of_podman():
    files = units.derive(WEB, {"A": ' "$x" %n ', "LD_PRELOAD": "one\ntwo"})
    texts = {path.name: text for path, text in files.items()}
    unit = texts.pop("ctr-web.container")
    assert texts == {"web.env": 'A= "$x" %n \n', "web.secret0": "b25lCnR3bw==\n"}
    (line,) = (line for line in unit.splitlines() if "LD_PRELOAD" in line)
    assert line.startswith("PodmanArgs=--secret=") and line.endswith(",type=env,target=LD_PRELOAD")


def test_the_files_of_an_older_gear_are_recognized():
    _, older = units.forms(WEB, {"A": "1", "B": 'one\n"$x" `y` \\'})
    texts = [older[path] for path in quadlet.variable_paths("web")]
    assert texts == ["A=1\nB\n", 'B="one\n\\"\\$x\\" \\`y\\` \\\\"\n']
    assert older[quadlet.path("web")] == quadlet.text(WEB)


def test_settings_reach_podman_and_systemd():
    process = Settings(("sh", "-c", "echo $A\n%n"), memory=1 << 30, cpus=0.5, stop_timeout=120)
    ports = (Port(53, 53, 0, "::1", "udp"),)
    container = replace(WEB, settings=process, ports=ports, has_controllers=True)
    assert {"--stop-timeout=120", f"--memory={1 << 30}", "--cpus=0.5"} < set(options(container))
    assert {
        'Exec=sh -c "echo $$A\\x0a%%n"',
        "PublishPort=[::1]:53:53/udp",
        "TimeoutStopSec=180",
        f"MemoryMax={1 << 30}",
        "CPUQuota=50%",
    } < set(quadlet.text(container).splitlines())


def test_isolation_maps_users_and_all_volumes():
    found = options(replace(WEB, isolate=True, first_uid=1 << 30, image_volumes=("/data",)))
    assert {f"--uidmap=0:{1 << 30}:65536", f"--gidmap=0:{1 << 30}:65536"} < set(found)
    assert found[-1].endswith(":/data:rw,idmap")


def test_with_socket_activation_only_the_socket_is_public_and_enabled():
    container = replace(WEB, socket_activated=True)
    assert "PublishPort=8080:80\n" in quadlet.text(WEB)
    assert "PublishPort=127.0.0.1:30000:80\n" in quadlet.text(container)
    assert "[Install]" not in quadlet.text(container)
    assert "ListenStream=8080\n" in sockets.texts(container)["ctr-web.socket"]


def test_units_name_their_owner_and_never_run_gear():
    container = replace(WEB, socket_activated=True)
    for text in (quadlet.text(container), *sockets.texts(container).values()):
        assert syntax.owner_of(text) == "web"
        assert not [
            line for line in text.splitlines() if line.startswith("Exec") and "gear" in line
        ]


def test_a_health_command_without_a_shell_has_the_forms_that_podman_reads():
    for words, text in ((("check",), "CMD check"), (("a", "b c"), '["a", "b c"]')):
        container = replace(WEB, settings=Settings(health_arguments=words))
        assert f"--health-cmd={text}" in options(container)


def test_an_empty_word_and_a_semicolon_do_not_end_the_command():
    container = replace(WEB, settings=Settings(("a", "", ";", "b")))
    assert "Exec=a ${GEAR_NOTHING} ;${GEAR_NOTHING} b\n" in quadlet.text(container)


def test_udp_flows_are_reset_after_a_start_that_does_not_depend_on_it():
    ports = (Port(53, 5353, protocol="udp"), Port(80, 8080))
    (line,) = (it for it in quadlet.text(replace(WEB, ports=ports)).splitlines() if "Post=-/" in it)
    assert line.startswith("ExecStartPost=-") and line.endswith(" reset-udp 5353")


def test_each_network_has_a_bridge_whose_rules_precede_the_container():
    joined = Settings(networks=(Network("n" * 63), Network("back", internal=True)))
    lines = quadlet.text(replace(WEB, settings=joined)).splitlines()
    commands = [shlex.split(it.partition("=")[2]) for it in lines if it.startswith("ExecStartPre=")]
    bridges = [create[4].removeprefix("--interface-name=") for create in commands[::2]]
    assert len(set(bridges)) == 2 and max(map(len, bridges)) <= 15
    for bridge, (program, rules) in zip(bridges, commands[1::2], strict=True):
        assert program == "nft" and f" oifname {bridge} drop;" in rules
