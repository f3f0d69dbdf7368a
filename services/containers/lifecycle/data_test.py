"""A project's directories, through the real commands."""

import os
import shutil
from collections import Counter

import pytest

from services.containers.cli.__main__ import main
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
    """Longer rows count as written later."""
    (host.root / directory).mkdir(parents=True, exist_ok=True)
    (host.root / directory / "rows").write_text(rows)
    os.utime(host.root / directory / "rows", (len(rows), len(rows)))


@pytest.mark.parametrize(("top", "mode"), [("usr/local", "rw"), ("run/media", "rw"), ("srv", "ro")])
def test_an_empty_directory_does_not_replace_a_full_one(host, deploy, top, mode):
    write(host, f"{top}/a", "1")
    deploy(f"/{top}/a:/data:{mode}")
    assert "is empty" in deploy(f"/{top}/b:/data:{mode}", status=1)


@pytest.mark.parametrize("command", ["deploy", "start", "reboot"])
def test_a_deleted_directory_starts_afresh(host, deploy, command):
    write(host, "a", "1")
    deploy("/a:/data")
    host.gear("stop shop" if command != "reboot" else "status shop")
    shutil.rmtree(host.root / "a")
    commands = {"deploy": lambda: deploy("/a:/data"), "start": lambda: host.gear("start shop")}
    commands.get(command, host.reboot)()
    assert "shop-db-1" in host.running and (host.root / "a").is_dir() and not host.stderr


def test_moved_data_gets_neither_a_refusal_nor_a_warning(host, deploy):
    write(host, "a", "1")
    deploy("/a:/data")
    host.gear("stop shop")
    (host.root / "a").rename(host.root / "b")
    deploy("/b:/data")
    assert not host.stderr


def test_a_changed_link_does_not_lead_to_an_empty_checkout(host, deploy):
    write(host, "a", "1,2")
    (host.root / "b").mkdir()
    (host.root / "b/.gitkeep").touch()
    (link := host.root / "current").symlink_to("a")
    deploy("/current:/data")
    link.unlink()
    link.symlink_to("b")
    assert "is empty" in deploy("/current:/data", status=1)
    assert "is empty" in host.gear("restart shop", status=1)
    for tags in (host.registry, host.images):
        tags["web:1"] = tags["docker.io/library/web:1"] = host.images["web:2"]
    assert "is empty" in host.gear("update shop-db-1", status=1)
    write(host, "b", "1,2")
    assert "update shop-db-1" in deploy("/current:/data")
    assert "Nothing to change" in deploy("/current:/data")


def test_one_container_does_not_roll_back_to_older_data(host, deploy):
    for directory, rows in (("a", "1"), ("b", "1,2")):
        write(host, directory, rows)
        deploy(f"/{directory}:/data")
    assert "is an outdated copy" in host.gear("rollback shop-db-1", status=1)
    assert "is an outdated copy" in deploy("/a:/data", status=1)
    deploy("/a:/data", "--use-outdated")


def test_a_unit_does_not_follow_a_changed_link(host, deploy):
    write(host, "a", "1")
    (host.root / "b").mkdir()
    (link := host.root / "current").symlink_to("a")
    deploy("/current:/data")
    link.unlink()
    link.symlink_to("b")
    deploy("/current:/data", status=1)
    host.reboot()
    assert "shop-db-1" in host.running
    assert "--volume=/a:/data:rw" in host.definition("shop-db-1")
    assert "shop-db-1 uses /a" in host.gear("status shop") + host.stderr
    assert "leads elsewhere" in host.gear(f"backup shop {host.root}/b.zip", status=1)


@pytest.mark.parametrize("is_removed", [False, True])
def test_a_path_that_leads_to_an_empty_directory_needs_consent(host, deploy, is_removed):
    write(host, "a", "1")
    (link := host.root / "current").symlink_to("a")
    volume = "/current:/data"
    deploy(volume)
    if is_removed:
        deploy(volume, "--remove")
    link.unlink()
    link.symlink_to("b")
    link.resolve().mkdir()
    assert "empty" in deploy(volume, "--dry-run", status=1)
    deploy(volume, "--allow-empty")
    host.reboot()
    assert "Nothing to change" in deploy(volume)


def test_old_files_below_a_mount_point_are_not_the_disk(host, deploy, mounted):
    write(host, "disk/a", "1")
    deploy("/disk/a:/data")
    host.gear("stop shop")
    mounted.clear()
    for command in ("start shop", "run shop-db-1 ls", f"backup shop {host.root}/b.zip"):
        assert "is not mounted" in host.gear(command, status=1)
    assert "is not mounted" in deploy("/disk/a:/data", status=1)
    host.gear("check-data shop-db-1 web:1 --volume=/disk/a:/data", status=3)
    host.gear("start --allow-empty shop")
    host.reboot()


@pytest.fixture
def mounted(host):
    host.mount_points.add(host.root / "disk")
    return host.mount_points


def test_a_missing_disk_does_not_make_an_old_copy_current(host, deploy, mounted):
    for directory in ("a", "disk/a"):
        write(host, directory, "1")
        deploy(f"/{directory}:/data")
    mounted.clear()
    (host.root / "disk").rename(host.root / "elsewhere")
    assert "is not mounted" in deploy("/a:/data", "--rollback", status=1)
    assert "is not mounted" in host.gear("rollback shop-db-1", status=1)
    deploy("/elsewhere/a:/data")
    assert "cannot check" in host.stderr


@pytest.mark.usefixtures("_quick_clock")
def test_an_undo_does_not_start_the_old_version_without_its_disk(host, deploy, mounted):
    deploy("/disk/a:/data")
    mounted.clear()
    crash = "web: {image: crash, restart: always, depends_on: [db]}"
    assert "rolled back" in deploy("/disk/a:/data", "--allow-empty", more=crash, status=1)
    assert not host.running


def test_the_record_learns_that_a_start_has_followed_a_link(host, deploy):
    write(host, "a", "1,2")
    (link := host.root / "current").symlink_to("a")
    deploy("/current:/data")
    host.gear("stop shop")
    write(host, "b", "1,2")
    link.unlink()
    link.symlink_to("b")
    host.gear("start shop")
    host.gear("stop shop")
    write(host, "b", "1")
    deploy("/current:/data", "--dry-run")
    write(host, "b", "1,2,3")
    deploy("/current:/data", "--remove")
    link.unlink()
    link.symlink_to("a")
    assert "has its data in /b" in deploy("/current:/data", status=1)


def test_a_backup_goes_by_the_places_of_nested_mounts(host, deploy):
    write(host, "app", "1")
    write(host, "disk/up", "photo")
    (host.root / "app/up").symlink_to("../disk/up")
    (host.root / "alias").symlink_to("app")
    deploy("/app:/data", more="web: {image: web:1, restart: always, volumes: [/app/up:/up]}")
    host.gear("install web:1 blog-web-1 --start -v /alias:/data:ro")
    file = host.root / "b.zip"
    host.gear(f"backup shop {file}")
    assert "stop ctr-blog-web-1.service" not in host.events
    assert b"photo" in file.read_bytes()


def test_a_backup_and_a_restore_need_a_disk_inside_another_mount(host, deploy, mounted):
    mounted.add(host.root / "app/db")
    deploy("/app/db:/data", more="web: {image: web:1, restart: always, volumes: [/app:/app]}")
    host.gear(f"backup shop {host.root}/b.zip")
    mounted.clear()
    for verb in ("backup", "restore --replace"):
        assert "is not mounted" in host.gear(f"{verb} shop {host.root}/b.zip", status=1)


@pytest.mark.parametrize("theirs", ["/media", "/media/films", "/"])
def test_a_backup_and_a_restore_leave_shared_data_alone(host, deploy, theirs):
    write(host, "srv/media/films", "film")
    write(host, "config", "1")
    deploy("/config:/config", more="web: {image: web:1, restart: always, volumes: [/srv/media:/m]}")
    host.gear(f"backup shop {host.root}/old.zip")
    host.gear(f"install web:2 downloader --start -v /srv{theirs}:/downloads")
    host.gear(f"backup shop {host.root}/new.zip")
    assert "/srv/media is left out, because downloader" in host.stderr
    write(host, "srv/media/films", "new film")
    for name in ("old", "new"):
        write(host, "config", "2")
        host.gear(f"restore --replace shop {host.root}/{name}.zip")
        assert (host.root / "config/rows").read_text() == "1"
    assert (host.root / "srv/media/films/rows").read_text() == "new film"
    assert "stop ctr-downloader.service" not in host.events
    host.gear(f"restore --replace --include-shared shop {host.root}/old.zip")
    assert (host.root / "srv/media/films/rows").read_text() == "film"


def test_a_directory_for_sockets_is_made_at_each_start(host, deploy):
    deploy("/run/shop:/run/php")
    assert "mkdir -p /run/shop\n" in host.definition("shop-db-1")


def test_a_service_may_empty_its_own_directory(host, deploy):
    write(host, "queue", "1")
    deploy("/queue:/data")
    (host.root / "queue/rows").unlink()
    host.reboot()
    assert "shop-db-1" in host.running


def test_a_link_to_a_file_is_followed_at_each_start(host, deploy):
    write(host, "archive", "1")
    (host.root / "live.pem").symlink_to("archive/rows")
    deploy("/live.pem:/data")
    assert "archive" not in host.definition("shop-db-1")


def test_the_dry_run_refuses_a_broken_link(host, deploy):
    (host.root / "current").symlink_to("nowhere")
    assert "leads nowhere" in deploy("/current/a:/data", "--dry-run", status=1)


@pytest.mark.parametrize(
    ("path", "is_made"),
    [("/new", True), ("/app", False), ("/link", False), ("/link/new", True), ("/data/x", False)],
)
def test_a_missing_working_directory_is_made(host, path, is_made):
    (host.root / "image/app").mkdir(parents=True)
    (host.root / "image/link").symlink_to("/app")
    host.gear(f"install web:1 web -v rows:/data --workdir {path}")
    assert (f"--volume={path} " in host.definition("web")) == is_made


def test_a_mount_that_hides_files_is_named(host, deploy, capsys):
    write(host, "a/uploads", "1")
    deploy("/a:/data")
    file = host.root / "compose.yaml"
    file.write_text("services: {db: {image: web:1, volumes: [/a:/data, /b:/data/uploads]}}")
    assert main(["deploy", "--dry-run", "--name=shop", str(file)]) == 0
    assert "hides the files of /a/uploads" in capsys.readouterr().err


@pytest.mark.usefixtures("_quick_clock")
def test_an_unchanged_dependency_must_be_healthy(host, deploy):
    deploy("/a:/data")
    host.running["shop-db-1"] = ("sick", "")
    error = deploy("/a:/data", more="web: {image: web:1, depends_on: [db]}", status=1)
    assert "shop-db-1 is unhealthy" in error and "start shop-web-1" not in host.events
