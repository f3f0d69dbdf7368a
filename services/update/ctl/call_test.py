from __future__ import annotations

from collections.abc import Iterator
from typing import Any, cast

import pytest
from jeepney import DBusAddress, HeaderFields, Message, new_error, new_method_return, new_signal
from jeepney.io.blocking import DBusConnection

from services.update.agent.bus import SHUTTING_DOWN
from services.update.agent.interface import CONTROL, MANAGER, PATH, REFUSED, STATUS_SIGNATURE
from services.update.ctl.call import CallError, LegacyStatus, call

STATUS: LegacyStatus = (0, 0.5, "UPDATE_STATUS_DOWNLOADING", "325.0.0", 5)


class Agent:
    """A fake bus connection that returns one canned reply for each call."""

    def __init__(self, *replies: tuple[str, ...]) -> None:
        self.outgoing_serial = iter(range(1, 99))
        self._replies = list(replies)
        self._coming: Iterator[Message] = iter(())

    def send(self, message: Message, serial: int) -> None:
        message.header.serial = serial
        name, *texts = self._replies.pop(0)
        reply = new_method_return(message, "s", (name,))
        if texts or "." in name:
            reply = new_error(message, name, "s" * len(texts), tuple(texts))
        signal = new_signal(
            DBusAddress(PATH, interface=MANAGER), "StatusUpdate", STATUS_SIGNATURE, STATUS
        )
        other = new_signal(DBusAddress("/x", interface="org.x"), "Other")
        self._coming = iter([other, signal, reply])

    def receive(self) -> Message:
        return next(self._coming)

    def send_and_get_reply(self, rule: Message) -> None:
        assert rule.header.fields[HeaderFields.member] == "AddMatch"


def ask(agent: Agent, **more: Any) -> tuple[object, ...]:
    return call(cast(DBusConnection, agent), CONTROL, "Rollback", **more)


def test_status_signals_reach_the_callback() -> None:
    heard: list[LegacyStatus] = []
    assert ask(Agent(("done",)), on_status=heard.append) == ("done",)
    assert heard == [STATUS]


def test_call_is_retried_during_shutdown() -> None:
    assert ask(Agent((SHUTTING_DOWN, "ask again"), ("done",))) == ("done",)


@pytest.mark.parametrize(
    ("reply", "message", "hint"),
    [
        ((REFUSED, "the key is wrong", "ask"), "the key is wrong", "ask"),
        (
            ("org.freedesktop.DBus.Error.AccessDenied", "rejected"),
            "this command requires root",
            "run it with sudo",
        ),
        (
            ("org.freedesktop.systemd1.UnitMasked", "Unit is masked."),
            "the update service is unavailable: Unit is masked.",
            "check whether it is masked, or has a condition that is not met:"
            " systemctl status update-engine",
        ),
        (
            ("org.freedesktop.DBus.Error.NameHasNoOwner", "Could not activate: startup job failed"),
            "the update service failed to start",
            "look for the cause, such as a full STATE: strakectl health",
        ),
    ],
    ids=["refused", "not root", "masked", "failed"],
)
def test_error_messages(reply: tuple[str, ...], message: str, hint: str) -> None:
    with pytest.raises(CallError) as caught:
        ask(Agent(reply))
    assert (caught.value.message, caught.value.hint) == (message, hint)
