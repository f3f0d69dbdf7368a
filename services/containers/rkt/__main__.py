"""The entry point of `rkt`, and its table of commands."""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Callable, Sequence
from typing import NamedTuple, NoReturn

from services.containers.rkt import fetch, flag_help, image_commands, options, pod_commands, run
from services.containers.rkt.flags import (
    GLOBAL,
    Flags,
    Settings,
    Table,
    Unsupported,
    first_argument,
    split,
)
from services.lib.cli.exits import report_errors
from services.lib.errors import StrakeError


class Command(NamedTuple):
    function: Callable[[Flags, Settings], int | None]
    arguments: str
    summary: str
    flags: Table
    needs_root: bool = True


def _trust(flags: Flags, settings: Settings) -> None:
    from services.containers.rkt import keystore

    keystore.trust(flags, settings)


def _version(flags: Flags, settings: Settings) -> None:
    print("rkt Version: 1.30.0\nappc Version: 0.8.11\nRuntime: podman")


_FORMAT: Table = {"format": None, "json": "true"}
_LIST: Table = {"full": "true", "no-legend": "true", **_FORMAT}
_UUID: Table = {"uuid-file": None}
_STATUS: Table = {"wait": "true", "wait-ready": "true", **_UUID, **_FORMAT}
_GC: Table = {"grace-period": None, "expire-prepared": None, "mark-only": "true"}
_TRUST: Table = {
    "prefix": None,
    **dict.fromkeys(("root", "skip-fingerprint-review", "insecure-allow-http"), "true"),
}
COMMANDS = {
    "fetch": Command(
        image_commands.fetch_images, "IMAGE...", "Fetch images", {**fetch.FLAGS, "full": "true"}
    ),
    "run": Command(run.run, "IMAGE [-- ARGUMENT... ---]...", "Run a pod", options.FLAGS),
    "list": Command(pod_commands.list_pods, "", "List pods", _LIST, False),
    "status": Command(pod_commands.status, "UUID", "Show the state of a pod", _STATUS, False),
    "enter": Command(pod_commands.enter, "UUID [COMMAND...]", "Enter an app", {"app": None}),
    "stop": Command(pod_commands.stop, "UUID...", "Stop pods", {"force": "true", **_UUID}),
    "rm": Command(pod_commands.remove, "UUID...", "Remove exited pods", _UUID),
    "gc": Command(pod_commands.collect_garbage, "", "Remove pods after a grace period", _GC),
    "trust": Command(_trust, "KEY...", "Trust GPG keys for ACI files", _TRUST),
    "image list": Command(
        image_commands.list_images, "", "List images", {**_LIST, "fields": None}, False
    ),
    "image cat-manifest": Command(
        image_commands.cat_manifest, "IMAGE", "Print a manifest", {"pretty-print": "true"}, False
    ),
    "image rm": Command(image_commands.remove_images, "IMAGE...", "Remove images", {}),
    "image gc": Command(
        image_commands.collect_images, "", "Remove unused images", {"grace-period": None}
    ),
    "version": Command(_version, "", "Show the version of rkt that this imitates", {}, False),
}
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
        usage = f"usage: rkt {name} [FLAG...] {command.arguments}".rstrip()
        refused = command.flags.keys() & options.REFUSED_FLAGS.keys()
        parts = (
            usage,
            f"{command.summary}.",
            flag_help.section("Flags", name, command.flags.keys() - refused),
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
    index = first_argument(words, GLOBAL)
    return words.pop(index) if index < len(words) else ""


def parse(argv: Sequence[str]) -> tuple[str, Flags]:
    """Return the command's name, which is empty if there is none, and its flags."""
    words = list(argv)
    if (name := _take_word(words)) == "help":
        name, words = _take_word(words), ["--help", *words]
    if name == "image":
        name = f"image {_take_word(words)}".removesuffix("image ")
    if name in _REFUSED:
        raise Unsupported(f"`rkt {name}`", _REFUSED[name])
    if name and name not in COMMANDS:
        raise StrakeError(f"unknown command {name!r}", "list the commands", command="rkt help")
    table = {**GLOBAL, **(COMMANDS[name].flags if name else {})}
    if name == "enter":
        # Everything after the UUID belongs to the command that runs in the app.
        end = first_argument(words, table) + 1
        rest = words[end + 1 :] if words[end : end + 1] == ["--"] else words[end:]
        return name, Flags([*split(words[:end], table), *(("", word) for word in rest)])
    flags = Flags(list(split(words, table)))
    extra = [] if name == "run" else flags.all("--")
    if name and not COMMANDS[name].arguments:
        extra += flags.arguments
    if extra:
        raise StrakeError(f"unexpected argument {extra[0]!r}", command=f"rkt help {name}")
    return name, flags


def _run(argv: Sequence[str]) -> int:
    name, flags = parse(argv)
    if not name or flags.switch("help"):
        print(_help(name))
        return 0
    settings = Settings.from_flags(flags)
    if COMMANDS[name].needs_root and os.geteuid() != 0:
        raise StrakeError(f"rkt {name} cannot run as an unprivileged user", "use sudo")
    return COMMANDS[name].function(flags, settings) or 0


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
