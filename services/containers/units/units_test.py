"""The derived files."""

import shlex
from dataclasses import replace

from services.containers import units
from services.containers.model.container import Container, Health, Port, Volume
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


def test_values_with_line_breaks_go_through_systemd():
    files = units.variable_files("web", {"A": ' "$x" %n ', "B": 'one\n"$x" `y` \\'})
    assert list(files.values()) == ['A= "$x" %n \nB\n', 'B="one\n\\"\\$x\\" \\`y\\` \\\\"\n']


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
