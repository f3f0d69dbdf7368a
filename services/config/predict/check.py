"""Predicts the result of a config: plans it, simulates the plan, and reviews the result."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, replace
from itertools import pairwise
from urllib.parse import unquote, urlsplit

from services.config.apply import core_ids, system_disk, wipes
from services.config.apply.plan import plan
from services.config.apply.steps import Run
from services.config.desired import DEFAULT_USER, DesiredState, File, Level, Remote, User
from services.config.errors import ConfigError
from services.config.notice import Notice
from services.config.predict import commands, open_cluster, shadow
from services.config.predict.execute import Failure, execute
from services.config.predict.intent import Intent
from services.config.predict.inventory import UNKNOWN, Inventory
from services.config.predict.review import MAX_PER_CHECK, review
from services.config.predict.setup import ProvisionedMachine
from services.config.predict.simulation import LowerLayer, Simulation

_FIRST_DISK = re.compile(r"/dev/(?:(?:s|v|xv)da|nvme0n1p?|mmcblk0p?)\d*")
_ADDS_ACCOUNT = re.compile(r"\b(user|group)add\b['\"]?([^;&|\n]{0,400})")
_WORD = re.compile(r"""(?:'[^']*'|"[^"]*"|\S)+""")
_ACCOUNT_NAME = re.compile(r"[A-Za-z_][\w.-]*")
_TAKES_VALUE = re.compile(r"-[A-Za-z]*[cgGKp]|--(?:comment|gid|groups|key|password)")
"""The options of useradd and groupadd whose value can look like a name."""
_GROUP_RIGHTS = {
    "docker": "the Docker socket",
    "fleet": "fleetctl",
    "systemd-journal": "the system journal",
}


@dataclass(frozen=True, slots=True)
class Prediction:
    """What a machine would do with a config."""

    notices: tuple[Notice, ...]
    rejected: bool
    """Whether the machine would apply none of the config."""


def predict(
    desired: DesiredState, base: LowerLayer, used: wipes.UsedWipes | None = None
) -> Prediction:
    """Predict the result of a config on a machine or an image. Nothing is downloaded or changed.

    `used` has the wipes that have happened on the machine, if they are known.
    """
    machine = Simulation(base)
    given = desired
    if used:
        desired = wipes.without_used(given, machine, used)
    erasures = list(_erasures(given, desired, machine))
    core_uid_before = machine.uid(DEFAULT_USER)
    # `bootcmd` runs first, so the rest of the config can use the accounts that it creates.
    for kind, name in _created_accounts(_scripts(desired, early_only=True)):
        shadow.add_system_account(name, machine, user=kind == "user")
    existing_users = list(_existing_users(desired, machine))
    # `_apply` changes the simulation. All that is above this line sees the machine before that.
    failures = [*_local_sources(desired, machine), *_apply(_without_downloads(desired), machine)]
    arguments = desired.kernel.wanted if desired.kernel else ()
    setup = ProvisionedMachine(machine, Intent.of(desired), _scripts(desired), arguments)
    notices = [failure.notice for failure in failures[:MAX_PER_CHECK]]
    notices += (*existing_users, *review(setup))
    notices += _disks(desired, setup, is_image=isinstance(base, Inventory))
    notices += (*erasures, *open_cluster.check(setup))
    if reason := commands.interpreter_problem(desired.script or "", setup):
        notices.append(Notice(f"the script cannot run: {reason}"))
    if setup.assumed:
        names = sorted(setup.assumed)
        text = (
            "not checked, because an extension or an installer of this config may provide it: "
            f"the image has no {', '.join(names)}"
        )
        notices.append(Notice(text, (names[0],), Level.INFO))
    core_uid = machine.uid(DEFAULT_USER)
    if core_uid == core_ids.FLATCAR_ID and core_uid != core_uid_before:
        text = f"{DEFAULT_USER} gets the ID {core_ids.FLATCAR_ID}, as on Flatcar"
        notices.append(Notice(text, (str(core_ids.IMAGE_ID),), Level.INFO))
    if machine.denied.intersection(map(machine.resolve, setup.intent.paths)):
        text = "only root may read some of the files that the config changes: run this with sudo"
        notices.append(Notice(text, level=Level.INFO))
    rejected = desired.first_boot_only and any(failure.critical for failure in failures)
    return Prediction(tuple(dict.fromkeys(notices)), rejected)


def _apply(desired: DesiredState, machine: Simulation) -> Iterator[Failure]:
    try:
        changes = plan(desired, machine)
    except ConfigError as error:
        yield Failure(Notice(error.message, level=Level.ERROR))
        return
    for refusal in changes.refusals:
        subject = re.search(r"/[^\s:;]+|\S+", refusal)  # the path or word that it begins with
        yield Failure(Notice(refusal, (subject[0] if subject else "",), Level.ERROR))
    yield from execute(changes.steps, machine)
    yield from execute((step for step in changes.commands if isinstance(step, Run)), machine)


def _erasures(
    given: DesiredState, remaining: DesiredState, machine: Simulation
) -> Iterator[Notice]:
    """List the disks and the home directories that a config erases."""
    for device, content in wipes.erased(remaining, machine).items():
        clues = (device.rpartition(" ")[2],)  # For "partition 1 of /dev/sdb", that is /dev/sdb.
        if content:
            yield Notice(wipes.loss(device, content), clues)
        else:
            text = f"the config erases whatever {device} contains, unless it has wiped it before"
            yield Notice(text, clues, Level.INFO)
    for text in wipes.kept(given, remaining, machine):
        yield Notice(text, (text.partition(" ")[0],), Level.INFO)
    for user in remaining.users:
        if not user.exists and (account := machine.accounts.users.get(user.name)):
            text = f"the config deletes the user {user.name}, and erases {account.home}"
            yield Notice(text, (user.name,), Level.INFO)


def _local_sources(desired: DesiredState, machine: Simulation) -> Iterator[Failure]:
    """Yield the `file://` sources that do not exist, unless `bootcmd` may create them."""
    if _scripts(desired, early_only=True):
        return
    written = {file.path for file in desired.files}
    for file in desired.files:
        for part in (file.content, *file.append):
            if isinstance(part, Remote) and part.url.startswith("file:") and part.fallback is None:
                path = unquote(urlsplit(part.url).path)
                if path not in written and machine.is_missing(path):
                    text = f"{file.path} is skipped: its source {path} does not exist"
                    yield Failure(Notice(text, (file.path,), Level.ERROR))


def _without_downloads(desired: DesiredState) -> DesiredState:
    def local(content: bytes | Remote) -> bytes:
        return UNKNOWN if isinstance(content, Remote) else content

    def file(item: File) -> File:
        return replace(item, content=local(item.content), append=tuple(map(local, item.append)))

    return replace(desired, files=tuple(map(file, desired.files)))


def _scripts(desired: DesiredState, *, early_only: bool = False) -> str:
    """Return the shell code that the config runs."""
    scripts = [script for script in desired.scripts if script.early or not early_only]
    texts = [command.text for script in scripts for command in script.commands]
    texts += [script.program for script in scripts]
    return "\n".join(texts if early_only else [*texts, desired.script or ""])


def _existing_users(desired: DesiredState, machine: Simulation) -> Iterator[Notice]:
    """Name the surprises in an entry for a user that exists already."""
    for user in desired.users:
        account = machine.accounts.users.get(user.name)
        if account is None or not user.exists or user.keys_only:
            continue
        if not desired.first_boot_only:
            yield from _ineffective_keys(user, machine)
            continue
        groups = machine.accounts.groups_of(account)
        lost = [n for n, gid in groups.items() if n not in user.groups and gid != account.gid]
        if user.groups and lost and user.name == DEFAULT_USER:
            yield _lost_groups(user.name, lost)


def _ineffective_keys(user: User, machine: Simulation) -> Iterator[Notice]:
    """Name the keys of a cloud-config that would change a user that exists already."""
    account = machine.accounts.users[user.name]
    groups = machine.accounts.groups_of(account)
    wanted_shell = machine.resolve(user.shell or account.shell)
    differences = {
        "groups": not groups.keys() >= set(user.groups),
        "homedir": user.home not in (None, account.home),
        "primary_group": user.primary_group not in (None, *groups),
        "shell": wanted_shell != machine.resolve(account.shell),
        "uid": user.uid not in (None, account.uid),
    }
    for key in (key for key, differs in differences.items() if differs):
        text = f"`{key}` has no effect on {user.name}: a cloud-config sets it only for a new user"
        yield Notice(text, (user.name, key))


def _lost_groups(name: str, lost: list[str]) -> Notice:
    """Warn if leaving groups takes away rights. sudoers names `core` itself, so sudo stays."""
    text = f"`groups` replaces the groups of {name}, so it leaves {', '.join(lost)}"
    rights = {group: _GROUP_RIGHTS[group] for group in lost if group in _GROUP_RIGHTS}
    if not rights:
        return Notice(text, (name, "groups"), Level.INFO)
    text += f" and needs sudo for {', '.join(rights.values())}: add {', '.join(rights)} to the list"
    return Notice(text, (name, "groups"))


def _created_accounts(script: str) -> Iterator[tuple[str, str]]:
    """Yield the kind ("user" or "group") and the name of each account that shell code creates."""
    for kind, arguments in _ADDS_ACCOUNT.findall(script):
        words = _WORD.findall(arguments)
        for previous, word in pairwise(["", *(word.strip("'\"") for word in words)]):
            if _ACCOUNT_NAME.fullmatch(word) and not _TAKES_VALUE.fullmatch(previous):
                yield kind, word
                break


def _encryption(desired: DesiredState) -> Iterator[Notice]:
    if desired.state_volume:
        text = (
            "STATE is encrypted and stays ext4: the machine needs UEFI and a TPM 2.0, and reboots "
            "once before it applies this config"
        )
        yield Notice(text, ("luks",), Level.INFO)
        return
    for volume in (volume for volume in desired.volumes if not volume.is_bound):
        text = (
            f"the key of {volume.name} is stored in /etc/luks, on the unencrypted STATE: "
            "`boot_device: {luks: {tpm2: true}}` encrypts that too"
        )
        yield Notice(text, (volume.name,), Level.INFO)


def _disks(desired: DesiredState, setup: ProvisionedMachine, *, is_image: bool) -> Iterator[Notice]:
    yield from _encryption(desired)
    if desired.mirror:
        text = (
            f"the system is mirrored on {' and '.join(desired.mirror)}: their other data is erased"
        )
        yield Notice(text, desired.mirror[:1], Level.INFO)
    if desired.kernel and desired.kernel.wanted and not desired.kernel.addons:
        text = (
            "the machine reboots once to get new kernel arguments; with Secure Boot, it rejects "
            "this config unless they are in a signed add-on"
        )
        yield Notice(text, desired.kernel.wanted[:1], Level.INFO)
    if is_image:
        yield from _likely_system_disks(desired)
    yield from _temporary_mounts(desired, setup)


def _likely_system_disks(desired: DesiredState) -> Iterator[Notice]:
    """Warn of devices such as /dev/sda. Without a machine, only the name can be judged."""
    partitioned = (d.device for d in desired.disks if not system_disk.may_be_meant(d))
    devices = [*partitioned, *(f.device for f in desired.filesystems)]
    devices += [volume.device for volume in desired.volumes]
    devices += [device for array in desired.arrays for device in array.devices]
    for device in dict.fromkeys(devices):
        if _FIRST_DISK.fullmatch(device):
            text = (
                f"{device} is on the system disk of most machines, which then reject this config: "
                "name an additional disk in /dev/disk/by-id"
            )
            yield Notice(text, (device,))


def _temporary_mounts(desired: DesiredState, setup: ProvisionedMachine) -> Iterator[Notice]:
    """Warn of file systems whose path is in no unit or script, and not in /etc/fstab."""
    paths = (entry.path for entry in desired.filesystems if entry.path and entry.kind != "swap")
    for path in paths:
        names = {path, setup.machine.resolve(path)}
        if path == "/var":  # preinit mounts a separate /var at every boot.
            continue
        mentioned = setup.words | set(setup.machine.text("/etc/fstab").split())
        if names.isdisjoint(mentioned):
            text = (
                f"{path} is mounted only while the config is applied: add a mount unit, "
                "in Butane with `with_mount_unit: true`"
            )
            yield Notice(text, (path,))
