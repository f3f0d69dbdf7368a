"""Which unit files show local data, and what that means for moves and failover."""

import pytest

from services.fleet.model import CutOff, Data
from services.fleet.unit import UnitError, parse, unit, volumes

RUN = "/usr/bin/podman run --name=%N --rm --replace --sdnotify=conmon --cgroups=split --detach"


def requirements(lines):
    return unit("db.service", f"[Service]\n{lines}\n").requirements


@pytest.mark.parametrize(
    "line",
    [
        "ExecStart=/usr/bin/docker run -v /srv/db:/data db",
        "ExecStart=/usr/bin/docker run -dv rows:/data:Z db",
        "ExecStart=/usr/bin/docker run --rm \\\n  --volume ${DIR}:/data:rw db",
        "ExecStart=/bin/sh -c 'podman run -v \"/srv/my db:/data\" db'",
        "ExecStart=/usr/bin/podman run -v '/srv/my db:/data' db",
        'ExecStart=/usr/bin/podman run "--volume=/srv/my db:/data" db',
        "ExecStart=/usr/bin/podman run --mount type=bind,src=/srv/db,dst=/data db",
        "ExecStart=/usr/bin/podman run --mount=source=rows,target=/data,readonly=false db",
        "ExecStartPre=/usr/bin/docker create -v /usrdata:/data db",
        "ExecStart=/usr/bin/rkt run --volume data,kind=host,source=/srv/db db",
        'Environment="OPTIONS=-v /srv/db:/data"\nExecStart=/usr/bin/docker run $OPTIONS db',
        "StateDirectory=db",
        "BindPaths=/srv/db",
        "ReadWritePaths=/run/db -/srv/db",
        "ExecStart=/usr/bin/docker run --volumes-from db-data db",
    ],
)
def test_a_hand_written_unit_with_a_volume_has_local_data_but_fails_over(line):
    found = requirements(line)
    assert (found.data, found.cut_off) == (Data.LOCAL, CutOff.KEEP)


@pytest.mark.parametrize(
    "command",
    [
        "docker run -v /srv/www:/www:ro,z web",
        "docker run -v /var/run/docker.sock:/var/run/docker.sock proxy",
        "docker run -v /srv/agent.sock:/agent -v /run/dbus:/run/dbus -v /sys:/host/sys agent",
        "docker run -v /etc/localtime:/etc/localtime web",
        "docker run --rm -v /scratch web",
        "docker run --volumes-from=assets:ro web",
        "podman run --mount type=bind,src=/srv/www,dst=/www,readonly web",
        "podman run --mount type=tmpfs,dst=/tmp web",
        "rkt run --volume www,kind=host,source=/srv/www,readOnly=true web",
        "docker run curl -v http://example.org/",
        "rsync -v host:/srv /srv",
    ],
)
def test_sockets_and_read_only_mounts_hold_nothing_back(command):
    assert requirements(f"ExecStart=/usr/bin/{command}").data is Data.NONE


@pytest.mark.parametrize(
    ("volume", "option", "expected"),
    [
        ("--volume=/srv/db:/data", "", (Data.LOCAL, CutOff.STAY)),
        ("--volume=/srv/db:/data", "CutOff=stop", (Data.SHARED, CutOff.STOP)),
        ("--volume=/srv/db:/data", "Data=disposable", (Data.DISPOSABLE, CutOff.KEEP)),
        ("--volume=/srv/db:/data", "Global=true", (Data.LOCAL, CutOff.KEEP)),
        ("--volume=/srv/db:/data:ro", "", (Data.AS_IMAGE, CutOff.KEEP)),
        ("", "Data=local", (Data.LOCAL, CutOff.STAY)),
    ],
)
def test_a_generated_unit_stays_unless_it_declares_otherwise(volume, option, expected):
    found = requirements(f"ExecStart={RUN} {volume} docker.io/db serve\n[X-Fleet]\n{option}")
    assert (found.data, found.cut_off) == expected


def test_the_image_is_found_behind_quoted_options():
    options = parse(f'[Service]\nExecStart={RUN} "--env=A=b \\" c" docker.io/db:1 serve\n')
    assert volumes.generated_image(options) == "docker.io/db:1"


def test_an_unknown_place_for_data_is_refused():
    with pytest.raises(UnitError, match="Data=nfs"):
        requirements("ExecStart=/bin/db\n[X-Fleet]\nData=nfs")


@pytest.mark.parametrize(
    ("volume", "own", "expected"),
    [
        ("rows:/data:rw", [], ["SingleWriter=true"]),
        ("/mnt/nfs:/data", ["Data=shared"], ["SingleWriter=true", "CutOff=stop"]),
        ("cache:/data", ["Data=disposable"], []),
        ("rows:/data", ["Global=true"], []),
        ("/srv/www:/www:ro", [], []),
    ],
)
def test_the_options_of_a_generated_unit(volume, own, expected):
    assert volumes.fleet_options([volume], own) == expected
