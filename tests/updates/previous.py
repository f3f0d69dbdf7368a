"""Update a machine from a channel's current release to the subject, and roll it back.

This is the update that the channel's machines make after a promotion. Both releases are the
published files. They come from the real repository, which the machine verifies with the root that
it pins. If that has not published the subject yet, as during a direct cut into the channel, a
temporary repository offers the same files.
"""

import datetime
import time
from collections.abc import Collection
from dataclasses import replace

from services.lib import trust
from services.lib.release.version import Version
from services.lib.trust.layout import Channel, Offer
from tests.harness.releases.derived import policy_key
from tests.harness.releases.repository import CHANNEL, republish
from tests.harness.scenario import expect, machines
from tests.harness.scenario.context import Context
from tests.harness.scenario.machines import UPDATE_CONF, UpdateSetup
from tests.harness.scenario.shell import output
from tests.harness.under_test import IMAGE, NotApplicable, PublishedSubject
from tests.harness.used_machine import FEATURES, Feature, Generation
from tests.storage import encrypted_machine
from tests.updates.upgrade import UsedMachine, for_used_machine, possible
from tools.vm import Image, VirtualMachine
from tools.vm.prompt import LOGIN

_NAME = "upgrade"
_ENCRYPTED_STATE = Feature(
    "an encrypted STATE that the TPM unlocks",
    "",
    f"""
    [ "$(findmnt -no SOURCE /state)" = /dev/mapper/state ]
    [ "$(cat /etc/secret)" = '{encrypted_machine.SECRET}' ]
    strakectl encryption status --json | grep -E '"unlocked_by": ?"tpm"'
    """,
)
_RESTARTS = "systemctl show --property=Id,NRestarts,SubState '*.service'"
_STEADY_S = 15
_STEADY_TRIES = 8


def exists(context: Context) -> bool:
    """Return whether the destination channel has a release before the subject."""
    return isinstance(context.subject, PublishedSubject) and bool(
        context.subject.previous_directory
    )


def update_and_roll_back(context: Context, *, bios: bool) -> None:
    """Run the check `update`. The machine has only the data that the brand's services make."""
    new = context.subject
    old = context.subject.previous()
    assert isinstance(new, PublishedSubject) and isinstance(old, PublishedSubject)
    setup, _ = choose_setup(context, Image.load(old.outputs(IMAGE)), old, new)
    with replace(setup, bios=bios).machine(fresh=True) as machine:
        machines.expect_version(machines.wait_booted(machine), old.version)
        context.log(f"{old} is running and healthy")
        restarting_before = _restarting(machine)
        for command, release in ((f"update --to {new.version}", new), ("rollback", old)):
            context.log(output(machine, f"strakectl {command}"))
            if machines.reboot(machine) != release.version:
                history = " ".join(output(machine, "strakectl history").split())
                expect(False, f"{release} was not kept: {history}")
            _expect_steady(machine, release, restarting_before)
            context.log(f"{release} is running, and so are its services")


def _expect_steady(
    machine: VirtualMachine, release: PublishedSubject, excused: Collection[str]
) -> None:
    """Fail if a service keeps restarting. systemd does not count such a service as failed."""
    for _ in range(_STEADY_TRIES):
        if not (units := " ".join(sorted(_restarting(machine).difference(excused)))):
            return
    lines = machine.ssh(f"sudo systemctl status --no-pager {units}", check=False).text
    expect(False, f"on {release}, these services keep restarting: {units}\n{lines}")


def _restarting(machine: VirtualMachine) -> set[str]:
    """Watch the services for a while, and return those that systemd restarts."""
    before = _restart_states(machine)
    time.sleep(_STEADY_S)
    return {
        unit
        for unit, (count, state) in _restart_states(machine).items()
        if state.startswith("auto-restart") or count > before.get(unit, (count, ""))[0]
    }


def _restart_states(machine: VirtualMachine) -> dict[str, tuple[int, str]]:
    blocks = output(machine, _RESTARTS).split("\n\n")
    units = (dict(line.split("=", 1) for line in block.splitlines()) for block in blocks)
    return {unit["Id"]: (int(unit["NRestarts"]), unit["SubState"]) for unit in units}


def run(context: Context, *, encrypted: bool) -> None:
    """Run the check `upgrade-previous`, on a machine with its owner's data and services.

    Raises:
        NotApplicable: there is no previous release from which a machine could make this update.
    """
    new = context.subject
    old = context.subject.previous()
    assert isinstance(new, PublishedSubject) and isinstance(old, PublishedSubject)
    if old.version == new.version:
        raise NotApplicable(f"{new} is already the current release of {new.channel}")
    if encrypted and policy_key(old.file(IMAGE, "strake.efi").read_bytes()) is None:
        raise NotApplicable(f"{old} cannot encrypt STATE")
    setup, old_channel = choose_setup(context, Image.load(old.outputs(IMAGE)), old, new)
    features = [feature for feature in FEATURES if not feature.is_slow]
    if encrypted:
        setup = encrypted_machine.with_tpm(setup, _NAME, encrypted_machine.BOOT_DEVICE)
        features.insert(0, _ENCRYPTED_STATE)

    context.log(f"booting {old}")
    with for_used_machine(setup).machine(_NAME, fresh=True) as machine:
        machines.expect_version(_wait_booted(machine, 0), old.version)
        is_earlier = machine.ssh("strakectl extension --help", check=False).returncode != 0
        first = Generation.EARLIER if is_earlier else Generation.THIS
        used = UsedMachine(machine, possible(features, first), context.log, _wait_booted)
        _follow(machine, old_channel)  # which has the old release's extensions
        used.set_up(first, old.file("os/image:docker-sysext", "docker.raw") if is_earlier else None)
        _follow(machine, setup.channel)
        used.step("update", f"strakectl update --to {new.version}", new.version, Generation.THIS)
        used.step("rollback", "strakectl rollback", old.version, first)
        context.log(machine.ssh("strakectl history").text)


def choose_setup(
    context: Context, image: Image, old: PublishedSubject, new: PublishedSubject
) -> tuple[UpdateSetup, str]:
    """Return the setup of a machine on a channel with `new`, and a channel that has `old`."""
    if new.repository and new.root and new.repository.is_dir():
        root = new.root.read_bytes()
        source = trust.Source.at(str(new.repository))
        now = datetime.datetime.now(datetime.UTC)
        with trust.session(context.work / "trust", root, source, now) as session:
            channels = {name: session.channel(name) for name in session.channel_names()}
        with_old = _offers(channels, old)
        with_new = _offers(channels, new)
        if with_old and with_new:
            channel, offer = next(iter(with_new.items()))
            if offer.barrier is not None and offer.barrier > old.version:
                raise NotApplicable(f"{old} is older than {offer.barrier}, the minimum for {new}")
            context.log(f"serving {new.repository}, whose channel {channel} has {new}")
            server = context.serve(new.repository, root)
            return context.update_setup(image, server=server, channel=channel), [*with_old][-1]
    context.log(f"publishing the files of {old} and {new} in a temporary repository")
    republish((old.directory, new.directory), context.keys, context.work)
    return context.update_setup(image), CHANNEL


def _offers(channels: dict[str, Channel], release: PublishedSubject) -> dict[str, Offer]:
    """Return the offers of exactly this release, by channel."""
    found = ((name, channel.offer(release.version)) for name, channel in channels.items())
    digest = release.manifest.digest
    return {name: offer for name, offer in found if offer and offer.manifest.sha256 == digest}


def _follow(machine: VirtualMachine, channel: str) -> None:
    output(machine, f"sed -i 's/^GROUP=.*/GROUP={channel}/' {UPDATE_CONF}")


def _wait_booted(machine: VirtualMachine, since: int) -> Version:
    """Wait for a boot, but fail at once if it panics or asks for the recovery key."""
    encrypted_machine.wait_console(machine, LOGIN, since)
    return machines.wait_booted(machine, since)
