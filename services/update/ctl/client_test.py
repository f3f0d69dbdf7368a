from __future__ import annotations

import argparse
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from services.update.ctl import client
from services.update.ctl.call import CallError
from services.update.ctl.client import action, main

STATUS = (1503410000, 0.25, "UPDATE_STATUS_DOWNLOADING", "325.0.0", 500_000)


@pytest.mark.parametrize(
    ("args", "expected"),
    [
        ("-status", "status"),
        ("--status", "status"),
        ("-status=true -logtostderr", "status"),
        ("-check-for-update", "check_for_update"),
        ("-check_for_update -update", "update"),
        ("--update=false --check_for_update=1", "check_for_update"),
        ("-status -nostatus -watch_for_updates", "watch_for_updates"),
        ("-status -reset_status", "reset_status"),
    ],
)
def test_flags_are_parsed_as_by_gflags(args: str, expected: str) -> None:
    assert action(args.split()) == expected


@pytest.mark.parametrize("args", [[], ["-start"], ["-status=maybe"], ["status"], ["-nostatus"]])
def test_invalid_flags(args: list[str]) -> None:
    with pytest.raises(SystemExit) as caught:
        action(args)
    assert caught.value.code == 2


@contextmanager
def _no_bus() -> Iterator[None]:
    yield


def run(monkeypatch: pytest.MonkeyPatch, flag: str, reply: object) -> int:
    """Run the client against a fake agent that returns or raises `reply`."""

    def call(*_: object) -> object:
        if isinstance(reply, Exception):
            raise reply
        return reply

    monkeypatch.setattr(client, "connect", _no_bus)
    monkeypatch.setattr(client, "call", call)
    return main([flag])


def test_status_output(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(monkeypatch, "-status", STATUS) == 0
    assert capsys.readouterr().out == (
        "LAST_CHECKED_TIME=1503410000\nPROGRESS=0.250000\n"
        "CURRENT_OP=UPDATE_STATUS_DOWNLOADING\nNEW_VERSION=325.0.0\nNEW_SIZE=500000\n"
    )


@pytest.mark.parametrize(
    ("reply", "status", "expected"),
    [
        (("325.0.0", "it is the newest"), 0, "Update succeeded -- reboot needed"),
        (("", "324.0.0 is the newest"), 0, "No update available"),
        (CallError("the key is wrong", "ask"), 1, "error: the key is wrong\nhint: ask"),
    ],
)
def test_update_output_and_exit_status(
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    reply: object,
    status: int,
    expected: str,
) -> None:
    assert run(monkeypatch, "-update", reply) == status
    assert expected in capsys.readouterr().err


def test_update_prints_the_status_while_it_waits(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def call(*args: Any) -> object:
        for status in (STATUS, STATUS, (0, 0.0, "UPDATE_STATUS_UPDATED_NEED_REBOOT", "325.0.0", 5)):
            args[-1](status)
        return "325.0.0", "it is the newest"

    monkeypatch.setattr(client, "call", call)
    client.update(argparse.Namespace())
    assert capsys.readouterr().out.splitlines()[2::5] == [
        "CURRENT_OP=UPDATE_STATUS_DOWNLOADING",
        "CURRENT_OP=UPDATE_STATUS_UPDATED_NEED_REBOOT",
    ]


def test_changes_are_logged_as_by_the_original(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    shown = iter([None, STATUS])
    monkeypatch.setattr(client, "listen", lambda _: None)
    monkeypatch.setattr(client, "status_of", lambda _: next(shown))
    with pytest.raises(StopIteration):
        client.watch(argparse.Namespace(receive=lambda: None))
    assert capsys.readouterr().err.splitlines() == [
        "Got status update:",
        "  last_checked_time: 1503410000",
        "  progress: 0.25",
        "  current_operation: UPDATE_STATUS_DOWNLOADING",
        "  new_version: 325.0.0",
        "  new_size: 500000",
    ]
