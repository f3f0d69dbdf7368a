"""What a power cut leaves, and how it is repaired."""

import json
import shutil

import pytest

from services.containers.lifecycle import clean, one_off, store


@pytest.fixture(autouse=True)
def _no_hooks(monkeypatch):
    monkeypatch.setattr(clean, "CLEAN_HOOKS", ())


def cut_power_during(host, command):
    """Run a command, and reboot with the files as they were when it started a container."""
    copy = host.root.with_name(f"{host.root.name}-at-the-cut")
    host.before_start = lambda unit: copy.exists() or shutil.copytree(host.root, copy, True)
    host.gear(command)
    shutil.rmtree(host.root)
    shutil.copytree(copy, host.root, True)
    host.reboot()


def outcomes(host, flags=""):
    return {
        finding["Outcome"] for finding in json.loads(host.gear(f"clean --json {flags}"))["Findings"]
    }


def test_a_repair_returns_to_the_record(host):
    host.gear("install web:1 web --start A=1")
    before = host.snapshot()
    cut_power_during(host, "install web:2 web -p 80 --socket-activated A=2")
    cut = host.snapshot()
    assert outcomes(host, "--dry-run --repair") == {"fixable"}
    assert host.snapshot() == cut
    assert outcomes(host) == {"fixed", "needs-repair"}
    assert outcomes(host, "--repair") == {"fixed"}
    assert host.snapshot() == before
    assert host.gear("clean") == "Nothing to clean\n"


def test_the_next_install_also_repairs(host):
    host.gear("install web:1 web --start")
    cut_power_during(host, "install web:2 web")
    assert host.image_of("web") == "web:2"
    host.gear("install web:1 web")
    assert host.image_of("web") == "web:1"


@pytest.mark.parametrize("command", ["clean --repair", "delete web", "install web:1 web"])
def test_an_interrupted_first_install_is_removed(host, command):
    cut_power_during(host, "install web:1 web --start")
    assert host.running
    host.gear(command)
    assert not host.running


@pytest.mark.parametrize(("text", "problem"), [("{", "is damaged"), ('{"Format": 99}', "newer")])
def test_an_unreadable_record_affects_only_its_container(host, text, problem):
    host.gear("install web:1 a b --start")
    (host.root / "var/lib/gear/containers/a.json").write_text(text)
    assert problem in host.gear("status a", status=1)
    assert outcomes(host, "--repair") == {"manual"}
    assert host.gear("list-units -q").split() == list(host.running) == ["a", "b"]
    host.gear("delete a")
    assert list(host.running) == ["b"]


def test_volumes_are_only_reported(host):
    host.gear("install web:1 web --start -v /data")
    host.gear("delete web")
    assert "gear delete --volumes web" in host.gear("clean --repair")
    assert host.volumes


def test_only_the_container_of_a_killed_run_is_removed(host):
    host.gear("install web:1 web --start")
    (left := host.root / "run/gear-run-web-00000000.env").touch()
    with one_off.prepared(store.get("web").container, {}, ["sh"]):
        (found,) = clean.clean(print, dry_run=False, repair=False)
        assert (found["Outcome"], left.stem in found["Problem"]) == ("needs-repair", True)
        host.gear("clean --repair")
        assert not left.exists() and len(list(left.parent.glob("*.env"))) == 1
    assert not list(left.parent.glob("*.env"))
