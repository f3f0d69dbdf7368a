"""The engine with a scripted update server, a signed repository and a small disk."""

from __future__ import annotations

import json
from dataclasses import replace
from datetime import timedelta

import pytest

from release.manifest import Policy
from release.repository import add, withdraw
from release.testkit import NOW, make_release, make_repository, pinned_root
from services.lib import omaha, trust
from services.lib.errors import StrakeError
from services.lib.machine import workloads
from services.lib.omaha import Reason, UpdateCheck
from services.lib.release import rebuilders
from services.lib.release.testkit_rebuilders import public_key
from services.lib.release.version import parse_version as v
from services.update import settings
from services.update.agent import server_state
from services.update.agent.engine import Engine, Environment
from services.update.agent.installer import ThisMachine
from services.update.agent.reboot_schedule import MIN_REBOOT_DELAY
from services.update.agent.server_link import ServerAccess
from services.update.errors import UnsupportedError, UpdateServerError
from services.update.install.attempt import Repository
from services.update.machine import status
from services.update.testkit import SmallMachine, small_release

OLD, FIRST, NEXT, CAUTIOUS, BEYOND, WITHDRAWN = (f"{build}.0.0" for build in range(323, 329))
POLICIES = {CAUTIOUS: Policy(rollout=0), BEYOND: Policy(barrier=v(NEXT))}
OFFER = UpdateCheck(NEXT)
WEB = workloads.Workload(workloads.Kind.UNIT, "web.service")
PAUSED = UpdateCheck(reason=Reason("paused", "the rollout is paused"))
KEYS = {"GROUP": "alpha", "SERVER": "http://127.0.0.1:1/v1/update/", "MACHINE_ZONE": "a"}


@pytest.fixture(scope="module")
def published(tmp_path_factory):
    directory = tmp_path_factory.mktemp("published")
    repository = make_repository(directory)
    versions = (OLD, FIRST, NEXT, CAUTIOUS, BEYOND, WITHDRAWN)
    releases = {version: small_release(directory, version) for version in versions}
    for version, release in releases.items():
        made = make_release(directory / "cut", v(version), repository.keys, release.files)
        add(repository, made, "alpha", POLICIES.get(version, Policy()), NOW)
    withdraw(repository, v(WITHDRAWN), "it loses data", NOW)
    (directory / "root.json").write_bytes(pinned_root(repository.keys))
    return directory / "root.json", repository.store.directory, releases


class World:
    def __init__(self, directory, root, store, releases):
        self.host = SmallMachine(directory, releases[FIRST])
        self.repository = Repository(trust.Source.at(str(store)), root, directory / "work", NOW)
        self.path, self.now, self.boots = directory / "state.json", NOW, 0
        self.settings = settings.from_values(KEYS)
        self.answer, self.error, self.own_wait = UpdateCheck(), None, ""
        self.requests, self.next_check, self.reboots = [], None, 0

    def installer(self):
        return ThisMachine(self.host.machine, lambda _: self.repository)

    @property
    def engine(self):
        access = ServerAccess(
            lambda seconds: setattr(self, "next_check", seconds),
            lambda: self.own_wait,
            lambda: "0" * 32,
            self.exchange,
            lambda *_: "rewritten",
        )
        return Engine(
            Environment(
                self.installer,
                lambda: self.settings,
                lambda: setattr(self, "reboots", self.reboots + 1),
                lambda _: None,
                f"boot-{self.boots}",
                lambda: self.now,
                self.path,
                access,
            )
        )

    def exchange(self, _settings, _url, request):
        if self.error:
            raise self.error
        (app,) = omaha.parse_request(omaha.render_request(request)).apps
        self.requests.append(app)
        return omaha.AppResponse.to(app, self.answer)

    def check(self, answer):
        self.answer = answer
        self.engine.check()

    def reboot(self, healthy=True):
        self.boots += 1
        while self.host.reboot().boot_unconfirmed and not healthy:
            pass
        self.host.mark_good()
        return str(self.host.machine.version)

    def events(self):
        """Return and forget the events that the server has received."""
        requests, self.requests = self.requests, []
        return [f"{e.kind} {e.next_version}" for app in requests for e in app.events]

    @property
    def next_boot(self):
        return str(self.host.machine.next_boot_version or "")

    @property
    def server_state(self):
        return server_state.load(self.path.with_name("server.json"))


@pytest.fixture
def world(tmp_path, published):
    return World(tmp_path, *published)


def test_the_granted_version_is_installed_and_every_step_is_reported(world):
    world.check(OFFER)
    first = world.requests[0]
    assert (first.version, first.track, first.channel, first.zone) == (FIRST, "alpha", "alpha", "a")
    assert world.events() == [
        f"{kind} {NEXT}" for kind in ("downloading", "downloaded", "installed")
    ]
    assert (world.reboots, world.engine.confirm_reboot()) == (1, "")
    assert (world.requests[-1].staged_version, world.requests[-1].pinned_version) == (NEXT, "")

    assert world.reboot() == NEXT
    world.check(UpdateCheck())
    world.check(UpdateCheck())
    assert world.events() == [f"complete {NEXT}"]


def test_a_release_says_nothing_until_it_is_marked_good(world):
    world.check(OFFER)
    world.events()
    world.boots += 1
    world.host.reboot()
    world.check(OFFER)
    assert (world.requests, world.next_check) == ([], 20)


def test_a_rollback_is_reported_after_an_outage_and_retried_once_for_each_order(world):
    world.check(OFFER)
    world.events()
    assert world.reboot(healthy=False) == FIRST
    world.error = UpdateServerError("down")
    for pause in (60, 120):
        with pytest.raises(StrakeError, match="down"):
            world.check(OFFER)
        assert pause <= world.next_check <= pause * 1.1
    assert world.server_state.waiting.code == "unreachable"

    world.error = None
    world.check(OFFER)
    assert world.requests[0].failed_versions == (NEXT,)
    assert world.events() == [f"rolled-back {NEXT}", f"deferred {NEXT}"]

    world.check(replace(OFFER, order="1"))
    assert world.next_boot == NEXT
    world.reboot(healthy=False)
    world.check(replace(OFFER, order="1"))
    assert world.next_boot == ""


def test_a_pause_cancels_a_staged_update_until_the_rollout_resumes(world):
    world.check(OFFER)
    world.events()
    world.answer = PAUSED
    assert world.engine.confirm_reboot() == "the rollout is paused"
    assert (world.events(), world.server_state.waiting) == ([f"deferred {NEXT}"], PAUSED.reason)
    assert world.reboot() == FIRST

    world.check(OFFER)
    assert (world.server_state.waiting, world.reboot()) == (None, NEXT)


def test_download_now_and_reboot_later(world):
    world.check(replace(OFFER, hold_reboot=True, reason=Reason("window", "not before Monday")))
    assert (world.next_boot, world.reboots) == (NEXT, 0)
    assert world.engine.confirm_reboot() == "not before Monday"
    world.check(OFFER)
    assert world.reboots == 1


def test_a_staged_update_waits_while_the_server_is_unreachable(world):
    world.check(OFFER)
    world.error = UpdateServerError("down")
    for operation in (world.engine.confirm_reboot, world.engine.check):
        with pytest.raises(StrakeError, match="down"):
            operation()
    assert (world.next_boot, world.reboots) == (NEXT, 1)


def test_another_offer_replaces_the_staged_update(world):
    world.check(OFFER)
    world.check(UpdateCheck(CAUTIOUS, order="1"))
    assert not any(request.pinned_version for request in world.requests)
    assert (world.events()[3], world.next_boot) == (f"deferred {NEXT}", CAUTIOUS)


def test_the_machine_reports_its_own_wait_once(world):
    world.own_wait = "the window is closed"
    world.check(OFFER)
    world.check(OFFER)
    assert world.requests[-1].wait_reason == "the window is closed"
    assert world.events()[3:] == [f"held {NEXT}"]
    world.engine.confirm_reboot()
    assert [request.wait_reason for request in world.requests] == [""]


@pytest.mark.parametrize(
    ("version", "reason"),
    [(OLD, "without a downgrade"), (CAUTIOUS, "rolled out to 0%"), (WITHDRAWN, "withdrawn")],
)
def test_offers_that_the_signed_channel_rules_out_are_declined(world, version, reason):
    world.check(UpdateCheck(version))
    assert (world.next_boot, world.events()) == ("", [f"deferred {version}"])
    assert reason in world.server_state.waiting.text


def test_a_wait_for_rebuilders_is_deferred_and_no_error(world):
    world.settings = replace(
        world.settings, rebuilder_policy=rebuilders.policy(1, {"a.pem": public_key(1)})
    )
    world.check(OFFER)
    state = status.load(world.path)
    assert (world.next_boot, world.events()) == ("", [f"deferred {NEXT}"])
    assert (state.awaited.version, state.last_error) == (NEXT, None)
    world.check(PAUSED)
    assert status.load(world.path).awaited is None


@pytest.mark.parametrize("version", ["999.0.0", "../latest"])
def test_an_unsigned_version_is_an_error_with_a_backoff(world, version):
    forged = UpdateCheck(version, ("http://127.0.0.1:1/",), order="1")
    with pytest.raises(StrakeError):
        world.check(forged)
    assert world.requests[-1].events[-1].error_code == omaha.ErrorCode.NOT_SIGNED
    assert (world.next_boot, world.events()) == ("", [f"error {version}"])

    world.check(forged)
    assert "is not tried again before" in world.server_state.waiting.text
    world.now += timedelta(minutes=6)
    with pytest.raises(StrakeError):
        world.check(forged)
    world.check(OFFER)
    assert world.next_boot == NEXT


def test_a_minimum_version_comes_first(world):
    world.check(UpdateCheck(BEYOND))
    assert (world.engine.confirm_reboot(), world.reboot()) == ("", NEXT)


def test_a_downgrade_is_not_pinned_and_an_older_agent_does_not_undo_it(world):
    world.answer = UpdateCheck(OLD, downgrade=True)
    assert world.engine.update().why.endswith("rewritten")
    assert world.reboot() == OLD
    world.check(UpdateCheck())

    assert world.events()[-1] == f"complete {OLD}"
    assert json.loads(world.path.read_text())["failed"] == [FIRST]
    assert (status.load(world.path).failed, status.load(world.path).pin) == (set(), None)
    world.check(UpdateCheck(FIRST))
    assert world.next_boot == FIRST


def test_the_owner_needs_no_server_and_a_manual_rollback_is_reported(world):
    world.check(UpdateCheck())
    world.error = UpdateServerError("down")
    world.engine.update(v(NEXT))
    assert (world.engine.confirm_reboot(), world.reboot()) == ("", NEXT)
    assert "rewritten" not in world.engine.roll_back().why

    world.error = None
    world.check(PAUSED)
    assert (world.requests[-1].pinned_version, world.reboot()) == (FIRST, FIRST)
    world.check(PAUSED)
    assert world.events() == [f"complete {NEXT}", f"rolled-back {NEXT}"]


def test_a_pin_overrides_a_pause_but_not_a_halt(world):
    world.engine.pin(v(NEXT))
    world.check(UpdateCheck(reason=omaha.Reason("stopped", "the rollout has stopped")))
    assert (world.next_boot, world.server_state.waiting.code) == ("", "stopped")
    world.check(PAUSED)
    assert (world.next_boot, world.server_state.waiting) == (NEXT, None)


def test_a_pin_outranks_an_order(world):
    world.engine.pin(v(FIRST))
    world.check(replace(OFFER, order="1"))
    assert (world.requests[-1].pinned_version, world.next_boot) == (FIRST, "")


@pytest.mark.parametrize(("asked", "least"), [(0, 0), (1, 5), (300, 300), (86400, 0)])
def test_the_server_can_only_shorten_the_interval(world, asked, least):
    world.check(UpdateCheck(poll_interval_s=asked))
    assert least <= world.next_check <= least * 1.1


def test_frequent_checks_do_not_keep_restarting_the_reboot_timer(world):
    world.check(replace(OFFER, poll_interval_s=5))
    assert world.next_check > 2 * MIN_REBOOT_DELAY.total_seconds()


def test_retry_after_is_obeyed(world):
    world.error = UpdateServerError("busy", retry_after_s=600)
    with pytest.raises(StrakeError):
        world.check(OFFER)
    world.error = None
    world.check(OFFER)
    assert (world.requests, world.next_check >= 600) == ([], True)


def test_a_dry_run_changes_nothing(world):
    world.answer = OFFER
    assert world.engine.preview().version == v(NEXT)
    assert ([app.dry_run for app in world.requests], world.server_state) == (
        [True],
        server_state.ServerState(),
    )


def test_without_the_server_the_machine_follows_its_channel_again(world):
    world.check(replace(OFFER, hold_reboot=True))
    world.settings = settings.from_values({"GROUP": "alpha", "SERVER": "http://127.0.0.1:1"})
    world.check(PAUSED)
    assert (world.reboots, world.server_state) == (1, server_state.ServerState())


def test_a_full_disk_is_reported_and_installs_nothing_unsupervised(world, monkeypatch):
    def full(*_):
        raise status.StateError("no space left")

    monkeypatch.setattr(server_state, "save", full)
    with pytest.raises(StrakeError, match="no space"):
        world.check(OFFER)
    assert (world.next_boot, world.events()[-1]) == ("", f"error {NEXT}")


def test_a_machine_without_slots_still_shows_up(world, monkeypatch):
    def unsupported():
        raise UnsupportedError("no A/B slots")

    world.installer = unsupported
    monkeypatch.setattr("services.update.machine.boot.running", lambda: FIRST)
    with pytest.raises(UnsupportedError):
        world.check(OFFER)
    assert [(app.update_check, app.wait_reason) for app in world.requests] == [
        (False, "no A/B slots")
    ]


def _fail_on_next(world, blame):
    world.check(OFFER)
    world.reboot(healthy=False)
    world.events()
    failure = workloads.Failure(NEXT, {WEB: "has failed"}, blame=blame)
    files = workloads.WorkloadFiles(world.path.with_name("workloads"))
    files.save_findings(workloads.Findings(failure))


def test_the_server_hears_which_unit_did_not_come_back(world):
    _fail_on_next(world, workloads.Blame.RELEASE)
    world.check(OFFER)
    event = world.requests[0].events[0]
    assert (event.kind, event.message) == ("rolled-back", "web.service has failed")


def test_a_release_that_is_not_to_blame_is_no_rollback_and_is_tried_again(world):
    _fail_on_next(world, workloads.Blame.ELSEWHERE)
    world.check(OFFER)
    assert [app.failed_versions for app in world.requests] == [()]
    assert (world.events(), world.next_boot) == ([f"deferred {NEXT}"], "")
    world.now += status.RETRY_DELAY
    world.check(OFFER)
    assert world.next_boot == NEXT
