"""Simulated machines, and the real agent that they imitate, against a real server."""

import argparse
import json
import socket

import pytest

from release.manifest import Policy
from release.repository import add
from release.testkit import make_release, pinned_root
from services.lib.errors import StrakeError
from services.lib.omaha import OS_APP_ID
from services.lib.release.version import parse_version
from services.update.agent.engine import Engine, Environment
from services.update.agent.installer import ThisMachine
from services.update.agent.server_link import ServerAccess
from services.update.install.attempt import Repository
from services.update.machine.boot import utc_now
from services.update.settings import from_values
from services.update.testkit import SmallMachine, small_release
from services.update_server import testkit
from services.update_server.ctl.client import Client
from services.update_server.simulate import command

FIRST, GOOD, BAD = "324.0.0", "325.0.0", "326.0.0"
GROUPS = f"apps/{OS_APP_ID}/groups"


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    directory = tmp_path_factory.mktemp("world")
    repository = testkit.signed_repository(directory)
    releases = {version: small_release(directory, version) for version in (FIRST, GOOD, BAD)}
    for version, release in releases.items():
        made = make_release(directory, parse_version(version), repository.keys, release.files)
        add(repository, made, "alpha", Policy(), testkit.now())
    root = directory / "root.json"
    root.write_bytes(pinned_root(repository.keys))
    with testkit.running(directory, repository=repository.store.directory) as server:
        options = {"debug": False, "user": "", "ca-file": None, "skip-ssl-verify": False}
        yield Client({"server": server.url, "key": server.token, **options}), root, releases[FIRST]


def new_group(api, name):
    api.send("POST", GROUPS, {"id": name, "channel": "alpha", "policy": {"follow": False}})


def roll_out(api, group, version, **plan):
    rollout = api.send("POST", f"{GROUPS}/{group}/rollouts", {"version": version, "plan": plan})
    return f"rollouts/{rollout['id']}"


def fake(url, *flags):
    parser = argparse.ArgumentParser()
    command.add_arguments(parser)
    quick = ["--min-sleep", "0", "--max-sleep", "0", "--errorrate", "0", "--duration", "60"]
    args = parser.parse_args([*quick, "--group-id", "fakes", "--clients-per-app", "5", *flags])
    args.json = True
    return command.run(args, url)


@pytest.mark.costly
def test_simulated_machines_install_what_the_server_offers(world, capsys):
    api = world[0]
    new_group(api, "fakes")
    roll_out(api, "fakes", GOOD)

    assert fake(api.url, "--version", FIRST, "--silent-version", GOOD) == 0

    assert json.loads(capsys.readouterr().out)["events"]["installed"] == 5
    assert api.get(f"{GROUPS}/fakes")["states"] == {"installed": 5}


@pytest.mark.costly
def test_mistakes_end_the_simulation_with_one_error(world):
    url = world[0].url
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        for server, flags, message in (
            (url, ("--app-id", "other"), "error-unknownApplication"),
            (url, ("--group-id", "other"), "has no group other"),
            (url, ("--min-sleep", "2"), "is more than --max-sleep"),
            (f"{url}/elsewhere", (), "the server answered 40"),
            ("updates", (), "not an HTTP or HTTPS URL"),
            (f"http://127.0.0.1:{unused.getsockname()[1]}", (), "127.0.0.1"),
        ):
            with pytest.raises(StrakeError, match=message):
                fake(server, *flags)


@pytest.mark.costly
def test_the_agent_updates_obeys_a_pause_stops_a_bad_rollout_and_downgrades(world, tmp_path):
    api, root, first = world
    new_group(api, "real")
    host, boots = SmallMachine(tmp_path, first), []
    settings = from_values(
        {"GROUP": "alpha", "SERVER": f"{api.url}/v1/update/", "UPDATE_GROUP": "real"}
    )

    def agent():
        machine = ThisMachine(host.machine, lambda at: Repository(at, root, tmp_path / "work"))
        access = ServerAccess(machine_id=lambda: "a" * 32, make_portable=lambda *_: "")
        return Engine(
            Environment(
                *(lambda: machine, lambda: settings, lambda: None, lambda _: None),
                *(f"boot-{len(boots)}", utc_now, tmp_path / "state.json", access),
            )
        )

    def update_and_reboot(*, healthy=True):
        agent().update()
        assert agent().confirm_reboot() == ""
        while boots.append(host.reboot()) or (boots[-1].boot_unconfirmed and not healthy):
            pass
        host.mark_good()
        agent().check()
        found = api.get(f"apps/{OS_APP_ID}/machines/{'a' * 32}")
        return found["version"], found["state"]

    good = roll_out(api, "real", GOOD)
    agent().update()
    api.send("POST", f"{good}/pause")
    assert agent().confirm_reboot() == f"the rollout of {GOOD} is paused"
    assert host.machine.next_boot_version is None
    api.send("POST", f"{good}/resume")
    assert update_and_reboot() == (GOOD, "complete")

    bad = roll_out(api, "real", BAD)
    assert update_and_reboot(healthy=False) == (GOOD, "rolled-back")
    assert api.get(bad)["state"] == "stopped"

    roll_out(api, "real", FIRST, downgrade=True)
    assert update_and_reboot() == (FIRST, "complete")

    api.send("PUT", f"apps/{OS_APP_ID}/orders/{'a' * 32}", {"version": BAD})
    assert update_and_reboot()[0] == BAD
