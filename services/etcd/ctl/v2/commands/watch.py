"""The `watch` and `exec-watch` commands."""

from __future__ import annotations

import shutil
import subprocess
import threading
from collections.abc import Iterator, Mapping, Sequence

from services.etcd.ctl.v2.commands.arguments import key_of
from services.etcd.ctl.v2.commands.interrupt import exit_on_interrupt
from services.etcd.ctl.v2.errors import CommandError, bad_args, server_errors
from services.etcd.ctl.v2.invocation import Invocation
from services.etcd.ctl.v2.output import print_err, print_out, print_result
from services.etcd.ctl.v2.settings import connect
from services.etcd.v2.client.errors import KeysError
from services.etcd.v2.client.keys import Keys, Result


@exit_on_interrupt()
def watch(invocation: Invocation) -> None:
    """Print the next change of a key, or all changes. Changes of directories are skipped."""
    keys = Keys(connect(invocation))
    for event in _events(invocation, keys, key_of(invocation)):
        if event.node.dir:
            continue
        if invocation.get_bool("recursive"):
            print_out(f"[{event.action}] {event.node.key}")
        print_result(event, invocation.get_string("output"))
        if not invocation.get_bool("forever"):
            return


@exit_on_interrupt()
def exec_watch(invocation: Invocation) -> None:
    """Start a command for each change of a key, without waiting for the previous one."""
    keys = Keys(connect(invocation))
    key, argv = key_and_command(invocation)
    for event in _events(invocation, keys, key):
        if event.node.dir:
            print_err(f"Ignored dir {event.node.key} change")
            continue
        variables = {
            "ETCD_WATCH_ACTION": event.action,
            "ETCD_WATCH_MODIFIED_INDEX": str(event.node.modified_index),
            "ETCD_WATCH_KEY": event.node.key,
            "ETCD_WATCH_VALUE": event.node.value,
        }
        _start(argv, {**invocation.env, **variables})


def _events(invocation: Invocation, keys: Keys, key: str) -> Iterator[Result]:
    with server_errors():
        yield from keys.watch(
            key,
            after_index=max(invocation.get_int("after-index"), 0),
            recursive=invocation.get_bool("recursive"),
            on_gap=_warn_of_gap,
        )


def _warn_of_gap(error: KeysError) -> None:
    print_err(
        f"warning: {error.cause}; going on with the current values, "
        "without the deletions and overwritten values since then"
    )


def key_and_command(invocation: Invocation) -> tuple[str, Sequence[str]]:
    """Split the arguments of `exec-watch`.

    The documented form is `KEY -- COMMAND`. Upstream also takes `-- KEY -- COMMAND`, and without a
    separator it expects `COMMAND KEY`. This function does the same, but reads a line without a
    separator as `KEY COMMAND` if its second word is a program and its first is not.
    """
    args = list(invocation.args)
    separated = bool(invocation.dash)  # `dash` is 0 if the first `--` comes before the key.
    if not separated and args[1:2] == ["--"]:
        separated = True
        del args[1]
    if len(args) < 2:
        raise bad_args("key and command to exec required")
    if separated or (shutil.which(args[1]) and not shutil.which(args[0])):
        return args[0], args[1:]
    return args[-1], args[:-1]


def _start(argv: Sequence[str], env: Mapping[str, str]) -> None:
    try:
        process = subprocess.Popen(argv, stdin=subprocess.DEVNULL, env=env)
    except ValueError as error:
        hint = "the key or its value contains a NUL byte, which an environment variable cannot hold"
        raise CommandError(f"fork/exec {argv[0]}: invalid argument", hint=hint) from error
    except OSError as error:
        from services.etcd.ctl.programs import describe_start_failure  # imports asyncio

        raise CommandError(describe_start_failure(argv[0], error)) from error
    threading.Thread(target=process.wait, daemon=True).start()
