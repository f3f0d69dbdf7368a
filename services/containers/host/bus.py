"""Call systemd over D-Bus. The connection stays open, because opening it costs more than a call."""

from __future__ import annotations

import threading
from contextlib import suppress
from typing import Any

from jeepney import AuthenticationError, DBusAddress, DBusErrorResponse, Message, new_method_call
from jeepney.io.blocking import DBusConnection, open_dbus_connection
from jeepney.wrappers import unwrap_msg

from services.containers.api.errors import ApiError

_NAME = "org.freedesktop.systemd1"
_MANAGER = DBusAddress("/org/freedesktop/systemd1", _NAME, f"{_NAME}.Manager")
_TIMEOUT_S = 60
_lock = threading.Lock()
_connection: DBusConnection | None = None


def call_manager(method: str, signature: str, *arguments: object) -> Any:
    """Return the values of systemd's reply. The method must be safe to call twice."""
    call = new_method_call(_MANAGER, method, signature, arguments)
    try:
        with _lock:
            if _connection:
                with suppress(ConnectionError):  # The bus has been restarted.
                    return unwrap_msg(_send(call))
            return unwrap_msg(_send(call))
    except (OSError, AuthenticationError, DBusErrorResponse) as error:
        raise ApiError(f"cannot ask systemd: {error}", command="systemctl status dbus") from error


def _send(call: Message) -> Message:
    global _connection
    connection, _connection = _connection or open_dbus_connection("SYSTEM"), None
    try:
        reply = connection.send_and_get_reply(call, timeout=_TIMEOUT_S)
    except BaseException:
        connection.close()
        raise
    _connection = connection
    return reply
