"""Call a method of systemd's D-Bus interface, org.freedesktop.systemd1(5).

`call` blocks. It is for short commands, for which importing asyncio would take longer than the
call itself. The module `manager` sends the same messages from an asyncio loop.
"""

from __future__ import annotations

import threading
from contextlib import suppress
from typing import Any

from jeepney import (
    AuthenticationError,
    DBusAddress,
    DBusErrorResponse,
    HeaderFields,
    Message,
    MessageType,
    new_method_call,
)
from jeepney.io.blocking import DBusConnection, open_dbus_connection
from jeepney.io.common import RouterClosed

from services.lib.errors import StrakeError

NAME = "org.freedesktop.systemd1"
PATH = "/org/freedesktop/systemd1"
MANAGER = DBusAddress(PATH, NAME, f"{NAME}.Manager")
CONNECTION_ERRORS = (OSError, EOFError, AuthenticationError, DBusErrorResponse, RouterClosed)
_TIMEOUT_S = 60
_lock = threading.Lock()
_connection: DBusConnection | None = None
"""It stays open, because opening it costs more than a call."""


class SystemdError(StrakeError):
    """An error reply from systemd. `name` is the D-Bus error name."""

    def __init__(self, name: str, message: str) -> None:
        super().__init__(f"systemd: {message}")
        self.name = name
        self.reason = message


class BusError(StrakeError):
    """The system bus is unreachable, or the connection was lost."""

    def __init__(self, message: str = "lost the connection to the system bus") -> None:
        super().__init__(message, command="systemctl status dbus")


def values_of(reply: Message) -> tuple[Any, ...]:
    """Return the values of a reply. Raises SystemdError."""
    if reply.header.message_type is MessageType.error:
        name = reply.header.fields.get(HeaderFields.error_name, "")
        raise SystemdError(name, str(reply.body[0]) if reply.body else name)
    return tuple(reply.body)


def call(member: str, signature: str, *values: object) -> tuple[Any, ...]:
    """Call a method of the manager that is safe to call twice. Raises BusError, SystemdError."""
    request = new_method_call(MANAGER, member, signature, values)
    try:
        with _lock:
            if _connection:
                # If the bus has been restarted, this fails, and the next send connects again.
                with suppress(ConnectionError):
                    return values_of(_send(request))
            return values_of(_send(request))
    except CONNECTION_ERRORS as error:
        raise BusError(f"cannot ask systemd: {error}") from error


def _send(request: Message) -> Message:
    """Send a request, and connect first if necessary. A connection that fails is not kept."""
    global _connection
    connection = _connection or open_dbus_connection("SYSTEM")
    _connection = None
    try:
        reply = connection.send_and_get_reply(request, timeout=_TIMEOUT_S)
    except BaseException:
        connection.close()
        raise
    _connection = connection
    return reply
