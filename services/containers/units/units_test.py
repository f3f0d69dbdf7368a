"""The derived files. A real shell reads the definitions."""

import subprocess
from dataclasses import replace

from services.containers import units
from services.containers.model.container import Container, Health, Port, Volume
from services.containers.model.settings import Network, Settings
from services.containers.units import definition, service, sockets, syntax

WEB = Container("web", "nginx", (Port(80, 8080, 30000),), image_id="0" * 64, started=True)


def words(container, function="podman_create"):
    """Return the arguments that a function of the definition gives to podman and to nft."""
    mocks = 'podman() { printf \'%s\\0\' "$@" >&2; }; nft() { podman "$@"; }'
    script = f"{mocks}\n{definition.text(container)}\n{function}"
    done = subprocess.run(["sh", "-fc", script], capture_output=True, text=True, check=True)
    return done.stderr.split("\0")[:-1]


def checksum(container):
    (line,) = (line for line in definition.text(container).split() if line.startswith("settings="))
    return line


def test_text_reaches_podman_as_it_is():
    source, command = "/%n $HOME \"'\\", ("a", "", ";", "echo $A `b`\n%n *")
    container = replace(
        WEB,
        volumes=(Volume("/a b", source),),
        health=Health('echo "$A"\n%i'),
        settings=Settings(command),
    )
    found = words(container)
    assert f"--volume={source}:/a b:rw" in found
    assert r'--health-cmd=["CMD-SHELL", "echo \"$A\"\n%i"]' in found
    assert found[-5:] == ["nginx", *command]


def test_values_with_line_breaks_stay_out_of_the_environment_of_podman():
    files = units.derive(WEB, {"A": ' "$x" %n ', "LD_PRELOAD": "one\ntwo"})
    texts = {path.name: text for path, text in files.items()}
    assert (texts["web.env"], texts["web.secret0"]) == ('A= "$x" %n \n', "b25lCnR3bw==\n")
    (word,) = (word for word in texts["ctr-web.sh"].split() if "LD_PRELOAD" in word)
    assert word.startswith("--secret=") and word.endswith(",type=env,target=LD_PRELOAD")


def test_settings_reach_podman_and_systemd():
    process = Settings(memory=1 << 30, cpus=0.5, stop_timeout=120)
    ports = (Port(53, 53, 0, "::1", "udp"),)
    container = replace(WEB, settings=process, ports=ports, has_controllers=True)
    wanted = {
        "--stop-timeout=120",
        f"--memory={1 << 30}",
        "--cpus=0.5",
        "--publish=[::1]:53:53/udp",
    }
    assert wanted < set(words(container))
    assert "TimeoutStopSec=200\n" in service.text(container)


def test_a_container_has_no_limit_of_gears_own():
    assert "--cgroup-parent=container.slice" in words(WEB)
    assert not [word for word in words(WEB) if "memory" in word]


def test_only_what_podman_gets_replaces_the_container():
    for same in ({"image": "nginx:1"}, {"started": False}, {"after": ("db",)}):
        assert checksum(replace(WEB, **same)) == checksum(WEB)
    for other in ({"image_id": "1" * 64}, {"ports": ()}, {"settings": Settings(("sh",))}):
        assert checksum(replace(WEB, **other)) != checksum(WEB)
        assert service.text(replace(WEB, **other)) == service.text(WEB)


def test_isolation_maps_users_and_all_volumes():
    found = words(replace(WEB, isolate=True, first_uid=1 << 30, image_volumes=("/data",)))
    assert {f"--uidmap=0:{1 << 30}:65536", f"--gidmap=0:{1 << 30}:65536"} < set(found)
    assert found[-2].endswith(":/data:rw,idmap")


def test_with_socket_activation_only_the_socket_is_public_and_enabled():
    container = replace(WEB, socket_activated=True)
    assert "--publish=8080:80" in words(WEB) and service.boot_links(WEB)
    assert "--publish=127.0.0.1:30000:80" in words(container)
    assert not service.boot_links(container)
    assert "ListenStream=8080\n" in sockets.texts(container)["ctr-web.socket"]


def test_files_name_their_owner():
    container = replace(WEB, socket_activated=True)
    texts = (
        service.text(container),
        definition.text(container),
        *sockets.texts(container).values(),
    )
    assert set(map(syntax.owner_of, texts)) == {"web"}


def test_a_health_command_without_a_shell_has_the_forms_that_podman_reads():
    for arguments, text in ((("check",), "CMD check"), (("a", "b c"), '["a", "b c"]')):
        container = replace(WEB, settings=Settings(health_arguments=arguments))
        assert f"--health-cmd={text}" in words(container)


def test_the_timing_of_a_check_also_applies_to_the_images_command():
    timed = Settings(labels=("gear.health=start-period=600s retries=9",))
    container = replace(WEB, image_has_check=True, image_check=("CMD-SHELL", "true"))
    assert not [word for word in words(container) if word.startswith("--health")]
    assert [
        word for word in words(replace(container, settings=timed)) if word.startswith("--health")
    ] == [
        '--health-cmd=["CMD-SHELL", "true"]',
        "--health-start-period=600s",
        "--health-retries=9",
    ]


def test_udp_flows_are_reset_after_a_start():
    ports = (Port(53, 5353, protocol="udp"), Port(80, 8080))
    assert " reset-udp 5353\n" in definition.text(replace(WEB, ports=ports))


def test_each_network_has_a_bridge_whose_rules_precede_the_container():
    container = replace(
        WEB, settings=Settings(networks=(Network("n" * 63), Network("back", internal=True)))
    )
    option = "--interface-name="
    bridges = [word.removeprefix(option) for word in words(container) if word.startswith(option)]
    assert len(set(bridges)) == 2 and max(map(len, bridges)) <= 15
    for bridge, rules in zip(bridges, words(container, "before_start"), strict=True):
        assert f" oifname {bridge} drop;" in rules
