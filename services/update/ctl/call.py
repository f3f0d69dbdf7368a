"""D-Bus client for the update agent. A call activates the agent if it is not running."""

from __future__ import annotations

from collections.abc import Callable

from jeepney import DBusAddress, HeaderFields, MatchRule, Message, MessageType, new_method_call
from jeepney.bus_messages import message_bus
from jeepney.io.blocking import DBusConnection, open_dbus_connection

from services.update.agent.bus import SHUTTING_DOWN
from services.update.agent.interface import MANAGER, NAME, PATH, REFUSED
from services.update.errors import UpdateError

LegacyStatus = tuple[int, float, str, str, int]
"""update_engine's status: last check time, progress, operation, new version and new size."""

_TRIES = 3
_ERRORS = {
    "org.freedesktop.DBus.Error.AccessDenied": (
        "this command requires root",
        "run it with sudo",
    ),
    "org.freedesktop.DBus.Error.NoReply": (
        "the update service exited before it replied",
        "check the log: journalctl -u update-engine",
    ),
}
_START_FAILED = "startup job failed"
"""How dbus-broker ends its error if systemd tried to start the service."""


class CallError(UpdateError):
    """The agent returned an error or could not be reached."""


def connect() -> DBusConnection:
    """Connect to the system bus. Raises CallError."""
    try:
        return open_dbus_connection("SYSTEM")
    except (OSError, TimeoutError) as error:
        raise CallError(
            f"cannot connect to D-Bus: {error}",
            "check the bus daemon",
            command="systemctl status dbus",
        ) from error


def call(
    connection: DBusConnection,
    interface: str,
    method: str,
    signature: str = "",
    body: tuple[object, ...] = (),
    on_status: Callable[[LegacyStatus], None] | None = None,
) -> tuple[object, ...]:
    """Call a method and wait for its reply, without a timeout.

    Status signals that arrive in the meantime are passed to `on_status`. The call is retried if the
    agent is shutting down.

    Raises:
        CallError: the call failed. An error from the agent keeps its message and hint.
    """
    if on_status is not None:
        listen(connection)
    for _ in range(_TRIES):
        message = new_method_call(
            DBusAddress(PATH, NAME, interface), method, signature or None, body
        )
        reply = _await_reply(connection, message, on_status)
        if reply.header.message_type is not MessageType.error:
            results: tuple[object, ...] = reply.body
            return results
        if reply.header.fields[HeaderFields.error_name] != SHUTTING_DOWN:
            break
    raise _to_call_error(reply)


def listen(connection: DBusConnection) -> None:
    """Subscribe to the agent's StatusUpdate signal."""
    rule = MatchRule(type="signal", interface=MANAGER, member="StatusUpdate", path=PATH)
    connection.send_and_get_reply(message_bus.AddMatch(rule))


def status_of(message: Message) -> LegacyStatus | None:
    """Return the status in a StatusUpdate signal, or None for any other message."""
    if message.header.message_type is not MessageType.signal:
        return None
    if message.header.fields.get(HeaderFields.interface) != MANAGER:
        return None
    status: LegacyStatus = message.body
    return status


def _await_reply(
    connection: DBusConnection, message: Message, on_status: Callable[[LegacyStatus], None] | None
) -> Message:
    serial = next(connection.outgoing_serial)
    connection.send(message, serial=serial)
    while True:
        received = connection.receive()
        if received.header.fields.get(HeaderFields.reply_serial) == serial:
            return received
        status = status_of(received)
        if status is not None and on_status is not None:
            on_status(status)


def _to_call_error(reply: Message) -> CallError:
    name = reply.header.fields[HeaderFields.error_name]
    texts = [text for text in reply.body if isinstance(text, str)]
    if name == REFUSED:
        return CallError(*texts)
    if name in _ERRORS:
        return CallError(*_ERRORS[name])
    if any(text.endswith(_START_FAILED) for text in texts):
        return CallError(
            "the update service failed to start",
            "look for the cause, such as a full STATE",
            command="strakectl health",
        )
    return CallError(
        f"the update service is unavailable: {' '.join(texts) or name}",
        "check whether it is masked, or has a condition that is not met",
        command="systemctl status update-engine",
    )
