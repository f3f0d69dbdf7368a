"""Applies planned steps to a simulation, as `services.config.apply.perform` does to a machine."""

from __future__ import annotations

import errno
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, replace

from services.config.apply.steps import (
    MakeDirectory,
    MakeLink,
    Owner,
    Remove,
    Run,
    SetHostname,
    Step,
    Write,
)
from services.config.desired import Level
from services.config.errors import ConfigError
from services.config.machine import Node
from services.config.notice import Notice, did_you_mean, misspelling_of
from services.config.predict import enable, shadow, sudoers
from services.config.predict.accounts import is_number
from services.config.predict.simulation import Simulation, failure

_HOST_NAME_MAX = 64


@dataclass(frozen=True, slots=True)
class Failure:
    """A step that would fail. A `critical` one makes a machine reject a first-boot config."""

    notice: Notice
    critical: bool = True


def execute(steps: Iterable[Step], machine: Simulation) -> Iterator[Failure]:
    """Apply steps in order. Unlike a machine, continue after a failure, to report all of them."""
    for step in steps:
        try:
            if isinstance(step, Run):
                yield from _run(step, machine)
            else:
                _change(step, machine)
        except ConfigError as error:
            clues = (step.argv[-1],) if isinstance(step, Run) else ()
            yield Failure(Notice(error.message, clues, Level.ERROR))
        except (OSError, ValueError) as error:
            yield _failure_of(step, error)


def _failure_of(step: Step, error: OSError | ValueError) -> Failure:
    reason = (error.strerror or "") if isinstance(error, OSError) else str(error)
    action = f"write {step.path}" if isinstance(step, Write) else str(step)
    text = f"cannot {action}: {reason[:1].lower()}{reason[1:]}"
    # The step's line in the config is found by its path. `SetHostname` has none.
    return Failure(Notice(text, (getattr(step, "path", "hostname"),), Level.ERROR))


def _change(step: Step, machine: Simulation) -> None:
    if "\0" in getattr(step, "path", "") + getattr(step, "target", "") + getattr(step, "name", ""):
        raise ValueError("the name contains a NUL character")
    match step:
        case Write():
            _write(step, machine)
        case MakeDirectory():
            _directory(step, machine)
        case MakeLink():
            _link(step, machine)
        case Remove():
            _check_not_directory(step.path, machine)
            machine.put(step.path, None)
        case SetHostname():
            if len(step.name.encode()) > _HOST_NAME_MAX:
                raise ValueError(f"a hostname has at most {_HOST_NAME_MAX} characters")
            _write(Write("/etc/hostname", f"{step.name}\n".encode(), 0o644), machine)


def _run(step: Run, machine: Simulation) -> Iterator[Failure]:
    program = step.argv[0]
    if program in shadow.PROGRAMS:
        shadow.run(step.argv, step.stdin, machine)
    elif any("\0" in word for word in step.argv):
        raise ValueError("an argument contains a NUL character")
    elif program == "systemctl":
        for name, reason in enable.run(step.argv, machine):
            yield Failure(Notice(reason, (name,), Level.ERROR), step.critical)
    elif program == "systemd-sysusers":
        _run_sysusers(machine)
    elif program == "mount":
        machine.mounts.append(machine.resolve(step.argv[-1]))


def _run_sysusers(machine: Simulation) -> None:
    for path in machine.glob("/etc/sysusers.d/*.conf"):
        for line in machine.text(path).split("\n"):
            kind, name, *_ = [*line.split(), "-", "-"]  # as in `u NAME ID`, padded if shorter
            if kind in ("u", "u!", "g"):
                shadow.add_system_account(name, machine, user=kind != "g")


def _write(step: Write, machine: Simulation) -> None:
    uid, gid = _owner_ids(step.owner, machine)
    parent_owner = (uid or 0, gid or 0) if step.own_parents else (0, 0)
    machine.make_directories(step.path.rpartition("/")[0] or "/", *parent_owner)
    _check_not_directory(step.path, machine)
    if step.validate:
        lines = sudoers.logical_lines(step.content.decode())
        if not all(map(sudoers.is_valid, lines)):
            raise ValueError("visudo rejects the sudo rule")
    previous = machine.node(step.path)
    node = previous if previous and previous.kind == "file" else Node("file")
    node = node if step.mode is None else replace(node, mode=step.mode)
    kept = machine.content(step.path) if step.append else b""
    machine.put(step.path, node, kept + step.content)
    _chown(step.path, step.owner, machine)


def _directory(step: MakeDirectory, machine: Simulation) -> None:
    machine.make_directories(step.path)
    real = machine.resolve(step.path)
    if step.mode is not None and (node := machine.node(real)):
        machine.put(real, replace(node, mode=step.mode))
    _chown(step.path, step.owner, machine)


def _link(step: MakeLink, machine: Simulation) -> None:
    machine.make_directories(step.path.rpartition("/")[0] or "/")
    _check_not_directory(step.path, machine)
    if not step.target:
        raise ValueError("the target is empty")
    if not step.hard:
        machine.put(step.path, Node("link", 0o777), step.target.encode())
        _chown(step.path, step.owner, machine)
        return
    machine.put(step.path, None)
    target = machine.node(step.target)
    if target is None and machine.is_missing(step.target):
        raise ValueError("the target of the hard link does not exist")
    if target and target.kind == "directory":
        raise ValueError("a hard link cannot refer to a directory")
    if machine.mount_point(step.target) != machine.mount_point(step.path):
        raise ValueError("a hard link cannot refer to another file system: use a symbolic link")
    is_link = target and target.kind == "link"
    data = machine.readlink(step.target).encode() if is_link else machine.content(step.target)
    machine.put(step.path, target or Node("file"), data)


def _check_not_directory(path: str, machine: Simulation) -> None:
    node = machine.node(path)
    if node and node.kind == "directory":
        raise failure(errno.EISDIR)


def _chown(path: str, owner: Owner, machine: Simulation) -> None:
    uid, gid = _owner_ids(owner, machine)
    if (owner.user or owner.group) and (node := machine.node(path)):
        uid = node.uid if uid is None else uid
        gid = node.gid if gid is None else gid
        machine.put(path, replace(node, uid=uid, gid=gid))


def _owner_ids(owner: Owner, machine: Simulation) -> tuple[int | None, int | None]:
    return (
        _id("user", owner.user, machine.uid, machine.accounts.users) if owner.user else None,
        _id("group", owner.group, machine.gid, machine.accounts.groups) if owner.group else None,
    )


def _id(kind: str, name: str, lookup: Callable[[str], int | None], known: Iterable[str]) -> int:
    number = int(name) if is_number(name) else lookup(name)
    if number is None:
        advice = did_you_mean(misspelling_of(name, known)) or ": create it, or give a numeric ID"
        raise ValueError(f"{kind} {name} does not exist{advice}")
    if number > shadow.MAX_ID:
        raise ValueError(f"{name} is not a valid {kind} ID")
    return number
