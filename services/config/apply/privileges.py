"""Plans the passwords and sudo rules that cloud-init's keys ask for.

A *marker* is a file which records that a change has been made, so that it is not repeated.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace

from services.config.apply import once
from services.config.apply.steps import Remove, Run, Step, Write, WriteMarker
from services.config.desired import DesiredState, Instance, Password, User
from services.config.machine import MachineView

SUDOERS = "/etc/sudoers.d"
_VISUDO = ("visudo", "--check", "--quiet", "--file=-")
"""A rule with a syntax error must not reach sudoers."""


def sudoers_name(user: str) -> str:
    """Return a user's part of a file name in sudoers.d, where names with a dot are ignored."""
    return user.replace(".", "+")


def sudo_steps(
    users: Sequence[User], machine: MachineView, source: str, *, prune: bool
) -> Iterator[Step]:
    """Yield one sudoers file per user. With `prune`, remove the other files of `source`."""
    prefix = f"90-config-{source}-"
    wanted = set()
    for user in users:
        name = prefix + sudoers_name(user.name)
        # `keys_only` means that the user's entry was skipped as invalid. Earlier rules then stay.
        if user.sudo_rules or user.keys_only:
            wanted.add(name)
        if user.sudo_rules:
            yield from _write_rules(f"{SUDOERS}/{name}", user.name, user.sudo_rules, machine)
    for name in machine.listdir(SUDOERS) if prune else ():
        if name.startswith(prefix) and name not in wanted:
            yield Remove(f"{SUDOERS}/{name}")


def _write_rules(
    path: str, user: str, rules: Sequence[str], machine: MachineView
) -> Iterator[Write]:
    # sudo takes an unquoted name in capitals for an alias.
    quoted = user if user.islower() else f'"{user}"'
    content = "".join(f"{quoted} {rule}\n" for rule in rules).encode()
    if machine.node(path) is None or machine.content(path) != content:
        yield Write(path, content, 0o440, validate=_VISUDO)


def password_steps(
    desired: DesiredState,
    machine: MachineView,
    exists: Callable[[str], bool],
    refusals: list[str],
    notes: list[str],
) -> Iterator[Step]:
    """Yield the changes of passwords. They are made once, so that users can choose their own."""
    changes: dict[str, list[Password]] = {}
    for password in desired.passwords:
        changes.setdefault(password.user, []).append(password)
    for name, group in changes.items():
        path = once.path_of("password", name)
        text = repr([(item.secret, item.locked, item.expired) for item in group])
        entry = once.Entry(desired.instance.id, once.fingerprint([name, text], Instance()))
        if not exists(name):
            refusals.append(f"the password of {name} is not set: the user does not exist")
        elif desired.instance.adopted and machine.uid(name) is not None and not machine.node(path):
            # The account dates from a release that set no passwords this way, and has no marker.
            notes.append(
                f"the password of {name} was not changed, because the machine was in use before: "
                f"to change it, remove {path}, then reboot or apply the config again"
            )
            yield WriteMarker(once.marker(path, [entry]))
        elif machine.uid(name) is None or not once.is_done(machine, path, entry):
            runs = [run for item in group for run in _commands(item, desired.instance)]
            yield from _with_marker(runs, path, entry)


def _with_marker(runs: Sequence[Run], path: str, entry: once.Entry) -> Iterator[Run]:
    """Attach the marker to the last chpasswd, if there is one, so that a failure is retried.

    Only chpasswd has `stdin`. Without it, the last command gets the marker.
    """
    main = next((run for run in reversed(runs) if run.stdin), runs[-1])
    marker = once.marker(path, [entry])
    return (replace(run, marker=marker) if run is main else run for run in runs)


def _commands(password: Password, instance: Instance) -> Iterator[Run]:
    name = password.user
    if password.secret is None:
        yield Run(("usermod", "--lock" if password.locked else "--unlock", name))
        return
    method = ("--encrypted",) if password.hashed else ("--crypt-method", "YESCRYPT")
    yield Run(("chpasswd", *method), stdin=f"{name}:{password.secret}\n")
    if password.locked:
        yield Run(("usermod", "--lock", name))
    if password.expired and not instance.adopted:  # it would stop the logins of running automation
        yield Run(("passwd", "--quiet", "--expire", name))
