"""The kernel's tables are files in the simulated host's /proc."""

import pytest

from services.containers.model.data_rules import servers_of

INSTALL = "install postgres:17 db --start -v"
VOLUME = "/srv/my db:/data"


@pytest.fixture
def mount(host):
    """Run another engine's container with a mount."""
    host.images["postgres:17"] = host.images["web:1"]
    (host.root / "srv/my db").mkdir(parents=True)
    for process in ("self", "7"):
        (host.root / f"proc/{process}/root").mkdir(parents=True)
    (host.root / "proc/self/mountinfo").write_text(f"1 0 8:1 /state {host.root} rw - ext4\n")
    (host.root / "proc/7/ns").mkdir()
    (host.root / "proc/7/ns/mnt").symlink_to("mnt:[7]")
    (host.root / "proc/7/comm").write_text("postgres\n")
    (host.root / "proc/7/cgroup").write_text("0::/machine.slice\n")
    return lambda text: (host.root / "proc/7/mountinfo").write_text(f"2 1 {text} - ext4\n")


def test_a_second_server_is_refused_until_it_is_allowed(host, mount):
    mount(r"8:1 /state/srv/my\040db /data rw")
    assert "7 (postgres) also writes to /srv/my db" in host.gear(INSTALL, VOLUME, status=1)
    assert not host.running
    host.gear(INSTALL, VOLUME, "--allow-shared")
    host.gear("stop db")
    host.gear("start db")
    (host.root / "proc/7").rename(host.root / "proc/8")
    host.gear("restart db")
    (host.root / "proc/8/comm").write_text("postmaster\n")
    assert "(postmaster) also writes" in host.gear("restart db", status=1)


@pytest.mark.parametrize(
    ("text", "program"),
    [
        (r"8:1 /state/srv/my\040db /data ro", "postgres"),
        (r"8:2 /state/srv/my\040db /data rw", "postgres"),
        ("8:1 /state/srv/my /data rw", "postgres"),
        ("8:1 /state/srv /backup rw", "restic"),
        (r"8:1 /state/srv/my\040db /data rw", "smbd"),
    ],
)
def test_readers_and_other_programs_neither_block_a_start_nor_get_a_warning(
    host, mount, text, program
):
    mount(text)
    (host.root / "proc/7/comm").write_text(program)
    host.gear(INSTALL, VOLUME)
    assert not host.stderr


@pytest.mark.parametrize(
    ("one", "other", "is_same"),
    [
        (("postgres:16",), ("docker.io/library/postgres:17",), True),
        (("postgres:17",), ("postgis/postgis:17",), True),
        (("mysql:8",), ("mariadb:11",), True),
        (("shop-db", "/var/lib/postgresql/data"), ("postgres:18",), True),
        (("postgres:17", "/backups"), ("postgres-backup-local", "/backups"), False),
        (("jellyfin", "/data"), ("fileserver", "/data"), False),
    ],
)
def test_which_servers_are_the_same(one, other, is_same):
    assert bool(servers_of(*one) & servers_of(*other)) == is_same
