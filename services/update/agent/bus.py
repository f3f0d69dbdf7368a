"""A bus-activated D-Bus service that runs long methods in threads and exits when idle.

A long method that is called during shutdown fails with `SHUTTING_DOWN`, and the client retries.
"""

from __future__ import annotations

import threading
import time
import traceback
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass

from jeepney import (
    DBusAddress,
    HeaderFields,
    Message,
    MessageType,
    new_error,
    new_method_return,
    new_signal,
)
from jeepney.bus_messages import message_bus
from jeepney.io.blocking import DBusConnection

from services.lib.errors import StrakeError
from services.lib.systemd.notify import sd_notify

IDLE_S = 10.0
"""Seconds without a message after which the service exits."""

_ERROR = "org.freedesktop.DBus.Error"
SHUTTING_DOWN = f"{_ERROR}.NoReply"
_INTROSPECTABLE = "org.freedesktop.DBus.Introspectable"
_PEER = "org.freedesktop.DBus.Peer"
_DO_NOT_QUEUE = 4

Values = tuple[object, ...]


@dataclass(frozen=True, slots=True)
class Method:
    """A D-Bus method and its handler.

    Attributes:
        long_running: run the handler in a thread, and reply when it returns. Only one such handler
            runs at a time.
        reply_immediately: reply before the handler runs, so the caller does not learn the result.
            The call is dropped if another call of the same method is pending.
        before_reply: called before that early reply, unless the call is dropped.
    """

    in_signature: str
    out_signature: str
    handler: Callable[..., Values | None]
    long_running: bool = False
    reply_immediately: bool = False
    before_reply: Callable[[], None] | None = None


@dataclass(frozen=True, slots=True)
class Object:
    """An exported D-Bus object. `methods` is keyed by interface and method name."""

    name: str
    path: str
    methods: Mapping[tuple[str, str], Method]
    introspection_xml: str
    error_name: str
    """The D-Bus error name for a StrakeError. The error's body is the message and the hint."""


class Service:
    """A server for one D-Bus object."""

    def __init__(self, connection: DBusConnection, served: Object, idle_s: float = IDLE_S) -> None:
        self._connection = connection
        self._object = served
        self._idle_s = idle_s
        self._send_lock = threading.Lock()
        self._work_lock = threading.Lock()
        self._threads: list[threading.Thread] = []
        self._pending: dict[threading.Thread, Method] = {}
        """Threads whose handler has not returned yet."""
        self.was_called = False

    def serve(self) -> None:
        """Handle calls until the service is idle or the bus connection closes."""
        with suppress(ConnectionError):
            self._serve()
        for thread in self._threads:
            thread.join()

    def _serve(self) -> None:
        self._send(message_bus.RequestName(self._object.name, flags=_DO_NOT_QUEUE))
        sd_notify("READY=1")
        while True:
            try:
                self._dispatch(self._connection.receive(timeout=self._idle_s))
            except TimeoutError:
                if not self._pending:
                    break
        self._shut_down()

    def signal(self, interface: str, name: str, signature: str, values: Values) -> None:
        """Broadcast a signal."""
        address = DBusAddress(self._object.path, interface=interface)
        self._send(new_signal(address, name, signature, values))

    def _shut_down(self) -> None:
        """Release the bus name, and handle the calls that arrive until the bus confirms it.

        A later call activates a new instance of the service.
        """
        sd_notify("STOPPING=1")
        serial = next(self._connection.outgoing_serial)
        release = message_bus.ReleaseName(self._object.name)
        with self._send_lock:
            self._connection.send(release, serial=serial)
        deadline = time.monotonic() + self._idle_s
        while time.monotonic() < deadline:
            message = self._connection.receive(timeout=self._idle_s)
            if message.header.fields.get(HeaderFields.reply_serial) == serial:
                return
            self._dispatch(message, shutting_down=True)

    def _send(self, message: Message) -> None:
        """Send a message. A closed connection is ignored, so that running work can finish."""
        with self._send_lock, suppress(ConnectionError):
            self._connection.send(message)

    def _dispatch(self, message: Message, *, shutting_down: bool = False) -> None:
        if message.header.message_type is not MessageType.method_call:
            return
        self.was_called = True
        fields = message.header.fields
        interface = fields.get(HeaderFields.interface, "")
        member = fields[HeaderFields.member]
        if (interface, member) == (_PEER, "Ping"):
            self._send(new_method_return(message))
        elif (interface, member) == (_INTROSPECTABLE, "Introspect"):
            self._send(new_method_return(message, "s", (self._introspect(message),)))
        elif fields[HeaderFields.path] != self._object.path:
            self._send_error(message, f"{_ERROR}.UnknownObject", "no such object")
        elif (method := self._method(interface, member)) is None:
            self._send_error(message, f"{_ERROR}.UnknownMethod", f"no method {member}")
        elif fields.get(HeaderFields.signature, "") != method.in_signature:
            self._send_error(
                message, f"{_ERROR}.InvalidArgs", f"{member} takes ({method.in_signature})"
            )
        elif not method.long_running:
            self._send(self._result(message, method))
        elif shutting_down:
            self._send_error(message, SHUTTING_DOWN, "the service is shutting down: retry")
        elif method.reply_immediately:
            self._reply_and_start(message, method)
        else:
            self._start(message, method)

    def _reply_and_start(self, message: Message, method: Method) -> None:
        """Reply at once, and then start the method, unless a call of it is still pending."""
        is_new = method not in list(self._pending.values())
        if is_new and method.before_reply is not None:
            method.before_reply()
        self._send(new_method_return(message))
        if is_new:
            self._start(message, method)

    def _method(self, interface: str, member: str) -> Method | None:
        """Look up a method. D-Bus allows callers to omit the interface."""
        methods = self._object.methods
        if interface:
            return methods.get((interface, member))
        return next((method for (_, name), method in methods.items() if name == member), None)

    def _start(self, message: Message, method: Method) -> None:
        """Start a thread that runs a long method once no other is running."""
        thread = threading.Thread(target=self._run_long, args=(message, method))
        self._threads.append(thread)
        self._pending[thread] = method
        thread.start()

    def _run_long(self, message: Message, method: Method) -> None:
        with self._work_lock:
            try:
                reply = self._result(message, method)
            finally:
                # Before the reply is sent, because the client may call again immediately.
                del self._pending[threading.current_thread()]
        if not method.reply_immediately:
            self._send(reply)

    def _result(self, message: Message, method: Method) -> Message:
        try:
            values = method.handler(*message.body) or ()
        except StrakeError as error:
            print(error.render(), flush=True)
            texts = error.message, error.hint
            return new_error(message, self._object.error_name, "ss", texts)
        except Exception as error:  # noqa: BLE001 - without a reply, the caller would wait forever
            traceback.print_exc()
            texts = f"internal error: {error!r}", "check the log: journalctl -u update-engine"
            return new_error(message, self._object.error_name, "ss", texts)
        return new_method_return(message, method.out_signature or None, values)

    def _send_error(self, message: Message, name: str, *texts: str) -> None:
        self._send(new_error(message, name, "s" * len(texts), texts))

    def _introspect(self, message: Message) -> str:
        """Return the introspection XML of the object or of one of its parent paths."""
        path = message.header.fields[HeaderFields.path]
        if path == self._object.path:
            return self._object.introspection_xml
        relative = self._object.path.removeprefix(path.rstrip("/") + "/")
        if relative == self._object.path:
            return "<node/>"
        return f'<node><node name="{relative.partition("/")[0]}"/></node>'
