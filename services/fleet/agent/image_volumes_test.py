"""The drop-in's command, with a fake podman."""

import shlex
import subprocess
import tomllib

from services.fleet.agent import image_volumes
from services.fleet.unit import parse, unit

TEXT = """[Service]
ExecStartPre=/usr/bin/gear prepare-unit docker.io/db
ExecStart=/usr/bin/podman run --volume=/srv/db:/given:rw docker.io/db
"""


def prepare(tmp_path, declared):
    podman = tmp_path / "podman"
    podman.write_text(f'#!/bin/sh\n[ "$2" != inspect ] || printf "%s\\n" {shlex.join(declared)}\n')
    podman.chmod(0o755)
    drop_in = image_volumes.drop_in(unit("db@1.service", TEXT), parse(TEXT), tmp_path / "db")
    words = drop_in.partition("ExecStartPre=")[2].replace("$$", "$").replace("%%", "%")
    argv = shlex.split(words.replace("\\\\", "\0").replace("\\n", "\n").replace("\0", "\\\\"))
    subprocess.run(argv, env={"PATH": f"{tmp_path}:/usr/bin:/bin"}, check=True)


def test_each_volume_that_the_unit_does_not_mount_gets_a_name(tmp_path):
    prepare(tmp_path, ["/given/", "/var/lib/my db", "/logs"])
    assert (tmp_path / "db").read_text() == f"CONTAINERS_CONF_OVERRIDE='{tmp_path}/db.conf'\n"
    assert tomllib.loads((tmp_path / "db.conf").read_text())["containers"]["mounts"] == [
        "type=volume,source=fleet-db_1-var-lib-my-db,destination=/var/lib/my db",
        "type=volume,source=fleet-db_1-logs,destination=/logs",
    ]
    prepare(tmp_path, ["/given"])
    assert not (tmp_path / "db").exists()


def test_a_hand_written_unit_is_left_alone(tmp_path):
    text = "[Service]\nExecStart=/usr/bin/podman run --rm -v /srv/db:/data db\n"
    assert image_volumes.drop_in(unit("db.service", text), parse(text), tmp_path / "db") == ""
