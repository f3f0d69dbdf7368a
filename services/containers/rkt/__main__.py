"""The entry point of `rkt`, and its table of commands."""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Sequence
from typing import NoReturn

from services.containers.rkt import fetch, flag_help, image_commands, options, pod_commands, run
from services.containers.rkt.flags import (
    GLOBAL,
    Flags,
    Settings,
    Table,
    Unsupported,
    declared,
    first_argument,
    split,
)
from services.lib.cli.commands import Command, Handler
from services.lib.cli.exits import report_errors
from services.lib.errors import StrakeError


def _trust(flags: Flags, settings: Settings) -> None:
    from services.containers.rkt import keystore

    keystore.trust(flags, settings)


def _version(flags: Flags, settings: Settings) -> None:
    print("rkt Version: 1.30.0\nappc Version: 0.8.11\nRuntime: podman")


# In a table of flags, "true" marks a switch, and None a flag that takes a value.
_FORMAT: Table = {"format": None, "json": "true"}
_LIST: Table = {"full": "true", "no-legend": "true", **_FORMAT}
_UUID: Table = {"uuid-file": None}
_STATUS: Table = {"wait": "true", "wait-ready": "true", **_UUID, **_FORMAT}
_GC: Table = {"grace-period": None, "expire-prepared": None, "mark-only": "true"}
_TRUST: Table = {
    "prefix": None,
    **dict.fromkeys(("root", "skip-fingerprint-review", "insecure-allow-http"), "true"),
}
_IMAGE_LIST: Table = {**_LIST, "fields": None}
_MANIFEST: Table = {"pretty-print": "true"}
_FETCH: Table = {**fetch.FLAGS, "full": "true"}
_TABLE: tuple[tuple[str, str, str, Handler, Table], ...] = (
    ("fetch", "IMAGE...", "Fetch images", image_commands.fetch_images, _FETCH),
    ("run", "IMAGE [-- ARGUMENT... ---]...", "Run a pod", run.run, options.FLAGS),
    ("list", "", "List pods", pod_commands.list_pods, _LIST),
    ("status", "UUID", "Show the state of a pod", pod_commands.status, _STATUS),
    ("enter", "UUID [COMMAND...]", "Enter an app", pod_commands.enter, {"app": None}),
    ("stop", "UUID...", "Stop pods", pod_commands.stop, {"force": "true", **_UUID}),
    ("rm", "UUID...", "Remove exited pods", pod_commands.remove, _UUID),
    ("gc", "", "Remove pods after a grace period", pod_commands.collect_garbage, _GC),
    ("trust", "KEY...", "Trust GPG keys for ACI files", _trust, _TRUST),
    ("image list", "", "List images", image_commands.list_images, _IMAGE_LIST),
    ("image cat-manifest", "IMAGE", "Print a manifest", image_commands.cat_manifest, _MANIFEST),
    ("image rm", "IMAGE...", "Remove images", image_commands.remove_images, {}),
    ("image gc", "", "Remove unused images", image_commands.collect_images, {"grace-period": None}),
    ("version", "", "Show the version of rkt that this imitates", _version, {}),
)
COMMANDS = {
    name: Command(name, usage, summary, handler, declared(flags))
    for name, usage, summary, handler, flags in _TABLE
}
_UNPRIVILEGED = ("list", "status", "image list", "image cat-manifest", "version")
"""The commands that do not need root."""
_REFUSED = {
    "prepare": "use rkt run",
    "run-prepared": "use rkt run",
    "fly": "use rkt run --stage1-from-dir=stage1-fly.aci",
    "api-service": "podman's API is at /run/podman/podman.sock",
    "metadata-service": "pass values with --set-env",
    "app": "use rkt run with all the images of the pod",
    "attach": "use rkt enter",
    "cat-manifest": "use rkt status, or podman inspect",
    "config": "see the files in /etc/rkt",
    "export": "use podman export",
    "image export": "use podman save",
    "image extract": "use podman image mount",
    "image render": "use podman image mount",
    "image verify": "use podman system check",
}


def _help(name: str) -> str:
    global_flags = flag_help.section("Global flags", "", GLOBAL)
    if command := COMMANDS.get(name):
        usage = f"usage: rkt {name} [FLAG...] {command.usage}".rstrip()
        names = {flag.name for flag in command.flags}
        refused = names & options.REFUSED_FLAGS.keys()
        parts = (
            usage,
            f"{command.summary}.",
            flag_help.section("Flags", name, names - refused),
            flag_help.section("Unsupported flags", name, refused),
            global_flags,
        )
        return "\n\n".join(filter(None, parts))
    lines = (f"  {name:<20}{command.summary}" for name, command in COMMANDS.items())
    return "\n".join(
        [
            "usage: rkt COMMAND [FLAG...] [ARGUMENT...]\n",
            "rkt's commands on podman. An IMAGE is docker://NAME, the path or URL of an ACI file,",
            "or the name or ID of an image that was fetched before.\n",
            *lines,
            f"\n{global_flags}",
        ]
    )


def _take_word(words: list[str]) -> str:
    """Remove and return the first word that is not a flag, or return "" if there is none."""
    index = first_argument(words, declared(GLOBAL))
    return words.pop(index) if index < len(words) else ""


def parse(argv: Sequence[str]) -> tuple[str, Flags]:
    """Return the command's name, which is empty if there is none, and its flags."""
    words = list(argv)
    name = _take_word(words)
    if name == "help":
        name = _take_word(words)
        words = ["--help", *words]
    if name == "image":
        # Without a subcommand, the name becomes empty, which shows the help.
        name = f"image {_take_word(words)}".removesuffix("image ")
    if name in _REFUSED:
        raise Unsupported(f"`rkt {name}`", _REFUSED[name])
    if name and name not in COMMANDS:
        raise StrakeError(f"unknown command {name!r}", "list the commands", command="rkt help")
    if name == "enter":
        return name, _enter_flags(words)
    known = (*declared(GLOBAL), *(COMMANDS[name].flags if name else ()))
    flags = Flags(list(split(words, known)))
    unexpected = [] if name == "run" else flags.all("--")
    if name and not COMMANDS[name].usage:
        unexpected += flags.arguments
    if unexpected:
        raise StrakeError(f"unexpected argument {unexpected[0]!r}", command=f"rkt help {name}")
    return name, flags


def _enter_flags(words: list[str]) -> Flags:
    """Parse `rkt enter`. Everything after the UUID belongs to the command that runs in the app."""
    known = (*declared(GLOBAL), *COMMANDS["enter"].flags)
    end = first_argument(words, known) + 1
    command = words[end:]
    if command[:1] == ["--"]:
        command = command[1:]
    arguments = [("", word) for word in command]  # An argument has the flag "".
    return Flags([*split(words[:end], known), *arguments])


def _run(argv: Sequence[str]) -> int:
    name, flags = parse(argv)
    if not name or flags.switch("help"):
        print(_help(name))
        return 0
    settings = Settings.from_flags(flags)
    if name not in _UNPRIVILEGED and os.geteuid() != 0:
        raise StrakeError(f"rkt {name} cannot run as an unprivileged user", "use sudo")
    return COMMANDS[name].load_handler()(flags, settings) or 0


class _Terminated(BaseException):
    """SIGTERM has arrived. It unwinds the stack, so that a pod is not left half made."""


def _terminate(*details: object) -> NoReturn:
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    raise _Terminated


@report_errors(failed=pod_commands.FAILED)
def main(argv: Sequence[str] | None = None) -> int:
    """Run rkt and return its exit status, which is 254 for rkt's own errors."""
    previous = signal.signal(signal.SIGTERM, _terminate)
    try:
        return _run(sys.argv[1:] if argv is None else argv)
    except _Terminated:
        # systemd counts death by SIGTERM as a clean stop, and the exit status 143 as a failure.
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        signal.raise_signal(signal.SIGTERM)
    finally:
        signal.signal(signal.SIGTERM, previous)
    return pod_commands.FAILED


if __name__ == "__main__":
    sys.exit(main())
