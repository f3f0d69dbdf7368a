"""The kernel's tables are files in the simulated host's /proc."""

import pytest

INSTALL = "install web:1 db --start -v"
VOLUME = "/srv/my db:/data"


@pytest.fixture
def mount(host):
    """Run another engine's container with a mount."""
    (host.root / "srv/my db").mkdir(parents=True)
    for process in ("self", "7"):
        (host.root / f"proc/{process}/root").mkdir(parents=True)
    (host.root / "proc/self/mountinfo").write_text(f"1 0 8:1 /state {host.root} rw - ext4\n")
    (host.root / "proc/7/ns").mkdir()
    (host.root / "proc/7/ns/mnt").symlink_to("mnt:[7]")
    (host.root / "proc/7/comm").write_text("postgres\n")
    (host.root / "proc/7/cgroup").write_text("0::/machine.slice\n")
    return lambda text: (host.root / "proc/7/mountinfo").write_text(f"2 1 {text} - ext4\n")


def test_another_writer_is_refused_until_it_is_allowed(host, mount):
    mount(r"8:1 /state/srv/my\040db /data rw")
    assert "7 (postgres) also writes to /srv/my db" in host.gear(INSTALL, VOLUME, status=1)
    assert not host.running
    host.gear(INSTALL, VOLUME, "--allow-shared")
    host.gear("stop db")
    host.gear("start db")
    (host.root / "proc/7").rename(host.root / "proc/8")
    host.gear("restart db")
    (host.root / "proc/8/comm").write_text("another\n")
    assert "(another) also writes" in host.gear("restart db", status=1)


@pytest.mark.parametrize(
    ("text", "is_named"),
    [
        (r"8:1 /state/srv/my\040db /data ro", False),
        (r"8:2 /state/srv/my\040db /data rw", False),
        ("8:1 /state/srv/my /data rw", False),
        ("8:1 /state/srv /backup rw", True),
    ],
)
def test_readers_and_tools_that_see_more_do_not_block_a_start(host, mount, text, is_named):
    mount(text)
    host.gear(INSTALL, VOLUME)
    assert ("also writes" in host.stderr) == is_named
