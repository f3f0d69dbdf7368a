"""A project's directories, through the real commands."""

from collections import Counter

import pytest

from services.containers.lifecycle.testkit_histories import HostHistory


@pytest.fixture
def deploy(host):
    def deploy(volume, *flags, more="", status=0):
        file = host.root / "compose.yaml"
        service = f"db: {{image: web:1, healthcheck: {{test: ok}}, volumes: ['{volume}']}}"
        file.write_text(f"services: {{{service}, {more}}}")
        return host.gear(f"deploy --name shop {file}", *flags, status=status)

    with HostHistory(host, 0, Counter()).simulated():
        yield deploy


def write(host, directory, rows):
    (host.root / directory).mkdir(parents=True, exist_ok=True)
    (host.root / directory / "rows").write_text(rows)


@pytest.mark.parametrize(("top", "mode"), [("usr/local", "rw"), ("run/media", "rw"), ("srv", "ro")])
def test_an_empty_directory_does_not_replace_a_full_one(host, deploy, top, mode):
    write(host, f"{top}/a", "1")
    deploy(f"/{top}/a:/data:{mode}")
    assert "is empty" in deploy(f"/{top}/b:/data:{mode}", status=1)


def test_a_directory_that_is_gone_is_not_made_again(host, deploy):
    deploy("/a:/data")
    host.gear("stop shop")
    (host.root / "a").rmdir()
    assert "/a is gone" in deploy("/a:/data", "--dry-run", status=1)
    assert "/a is gone" in host.gear("start shop", status=1)


def test_a_changed_link_does_not_lead_to_a_checkouts_seed_file(host, deploy):
    write(host, "a", "1,2")
    write(host, "b", "[]")
    (link := host.root / "current").symlink_to("a")
    deploy("/current:/data")
    link.unlink()
    link.symlink_to("b")
    assert "fewer files or bytes" in deploy("/current:/data", status=1)
    assert "no current copy" in host.gear("restart shop", status=1)
    write(host, "b", "1,2")
    assert "update shop-db-1" in deploy("/current:/data")
    assert "Nothing to change" in deploy("/current:/data")


def test_one_container_does_not_roll_back_to_older_data(host, deploy):
    for directory, rows in (("a", "1"), ("b", "1,2")):
        write(host, directory, rows)
        deploy(f"/{directory}:/data")
    assert "no current copy" in host.gear("rollback shop-db-1", status=1)


@pytest.mark.usefixtures("_quick_clock")
def test_an_unchanged_dependency_must_be_healthy(host, deploy):
    deploy("/a:/data")
    host.running["shop-db-1"] = ("sick", "")
    error = deploy("/a:/data", more="web: {image: web:1, depends_on: [db]}", status=1)
    assert "shop-db-1 is unhealthy" in error and "start shop-web-1" not in host.events
