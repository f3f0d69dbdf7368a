"""The commands, with their flags."""

from __future__ import annotations

from typing import NamedTuple

from services.fleet.ctl.flags import Flag

FULL = Flag("full", False, "whole numbers and hashes", "l")
NO_LEGEND = Flag("no-legend", False, "no line with the names of columns")
JSON = Flag("json", False, "the API's objects as JSON, instead of columns")
NO_BLOCK = Flag("no-block", False, "do not wait")
ATTEMPTS = Flag("block-attempts", 0, "wait for so many times two seconds; 0 is for ever")
REPLACE = Flag("replace", False, "take the local file where the cluster has another text")
SSH_PORT = Flag("ssh-port", 22, "port of ssh on machines")
SIGN = Flag("sign", False)
"""What some old scripts still say."""


class Command(NamedTuple):
    """`function` is `MODULE:NAME` in this package."""

    name: str
    usage: str
    about: str
    function: str
    flags: tuple[Flag, ...] = ()
    verbatim: int = 0
    """Behind so many words everything belongs to somebody else's command."""
    needs_api: bool = True


def _fields(default: str) -> Flag:
    return Flag("fields", default, "columns to show")


COMMANDS = (
    Command("cat", "UNIT", "print a unit's text as the cluster has it", "inspection:cat"),
    Command("cordon", "MACHINE...", "have machines take no further unit", "maintenance:cordon"),
    Command(
        "destroy",
        "UNIT...",
        "stop units and forget them",
        "lifecycle:destroy",
        (ATTEMPTS, NO_BLOCK),
    ),
    Command(
        *("drain", "MACHINE...", "move all units off machines, for service", "maintenance:drain"),
        (ATTEMPTS, NO_BLOCK),
    ),
    Command(
        "explain", "UNIT...", "why a unit is where it is, or why it waits", "inspection:explain"
    ),
    Command(
        *("fd-forward", "SOCKET", "carry standard input and output to a Unix socket"),
        "remote:fd_forward",
        needs_api=False,
    ),
    Command(
        "help", "[COMMAND]", "what a command does, and its flags", "help:show", needs_api=False
    ),
    Command(
        *("journal", "UNIT", "what a unit has logged", "remote:journal"),
        (
            Flag("lines", 10, "how many of the last lines"),
            Flag("follow", False, "go on as lines are added", "f"),
            Flag("output", "short", "one of journalctl's formats"),
            Flag("sudo", False, "read the journal as root"),
            SSH_PORT,
        ),
    ),
    Command(
        *("list-machines", "", "the machines of the cluster", "lists:list_machines"),
        (FULL, NO_LEGEND, JSON, _fields("machine,ip,metadata")),
    ),
    Command(
        *("list-unit-files", "", "all units, on a machine or not", "lists:list_unit_files"),
        (FULL, NO_LEGEND, JSON, _fields("unit,hash,dstate,state,target")),
    ),
    Command(
        *("list-units", "", "what systemd says of the units on machines", "lists:list_units"),
        (FULL, NO_LEGEND, JSON, _fields("unit,machine,active,sub")),
    ),
    Command(
        *("load", "UNIT...", "have units on machines, not started", "lifecycle:load"),
        (ATTEMPTS, NO_BLOCK, REPLACE, SIGN),
    ),
    Command(
        "rebalance", "", "move units from full machines to empty ones", "maintenance:rebalance"
    ),
    Command(
        *("restart", "UNIT...", "stop and start units where they are", "lifecycle:restart"),
        (ATTEMPTS, NO_BLOCK),
    ),
    Command(
        *("rolling-restart", "UNIT...", "restart one after another; web@ is all its instances"),
        *("maintenance:rolling_restart", (ATTEMPTS,)),
    ),
    Command(
        *("run", "--image IMAGE [-- COMMAND...]", "run a container somewhere", "containers:run"),
        (
            Flag("image", "", "what to run"),
            Flag("name", "", "the unit's name, if not the image's"),
            Flag("publish", (), "HOST:CONTAINER, a port; may be repeated", "p"),
            Flag("env", (), "NAME=VALUE; may be repeated", "e"),
            Flag("volume", (), "PATH:PATH; may be repeated"),
            Flag("memory", "", "at most so much, on a machine that has it"),
            Flag("cpu", "", "processors, as 0.5"),
            Flag("metadata", (), "KEY=VALUE that the machine must have; may be repeated"),
            Flag("global", False, "on each machine"),
            Flag("dry-run", False, "only print the unit"),
            ATTEMPTS,
            NO_BLOCK,
        ),
        verbatim=1,
    ),
    Command(
        *("ssh", "MACHINE|UNIT [COMMAND...]", "a shell where a machine or unit is", "remote:shell"),
        (
            Flag("machine", "", "a machine, whatever units are called"),
            Flag("unit", "", "a unit, whatever machines are called"),
            Flag("forward-agent", False, "have your ssh-agent there too", "A"),
            SSH_PORT,
        ),
        verbatim=2,
    ),
    Command(
        *("start", "UNIT...", "have units run, sending them first if need be", "lifecycle:start"),
        (ATTEMPTS, NO_BLOCK, REPLACE, SIGN),
    ),
    Command(
        *("status", "UNIT...", "what systemd tells of units", "remote:status"),
        (SSH_PORT, Flag("no-block", False)),
    ),
    Command(
        *("stop", "UNIT...", "have units stop where they are", "lifecycle:stop"),
        (ATTEMPTS, NO_BLOCK),
    ),
    Command(
        *("submit", "UNIT...", "send units without starting them", "lifecycle:submit"),
        (REPLACE, SIGN),
    ),
    Command(
        *("top", "", "what machines have, and what their units take", "inspection:top"),
        (Flag("once", False, "print it once"),),
    ),
    Command("uncordon", "MACHINE...", "have machines take units again", "maintenance:uncordon"),
    Command(
        *("unload", "UNIT...", "take units off their machines", "lifecycle:unload"),
        (ATTEMPTS, NO_BLOCK),
    ),
    Command("verify", "UNIT", "", "help:verify", needs_api=False),
    Command("version", "", "print the version", "help:version", needs_api=False),
)


def command(name: str) -> Command | None:
    """The command of that name, or the only one that begins with it."""
    near = [row for row in COMMANDS if row.name.startswith(name) and name]
    exact = [row for row in near if row.name == name]
    return exact[0] if exact else near[0] if len(near) == 1 else None
