"""The other end of a connection to a message bus: the bus itself, and all who call by it."""

from __future__ import annotations

import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from jeepney import (
    DBusAddress,
    HeaderFields,
    Message,
    MessageType,
    Parser,
    new_method_call,
    new_method_return,
)
from jeepney.io.blocking import DBusConnection

from services.update.agent.service import NAME, PATH

WAIT_S = 60.0


class TestBus:
    """Answers what the bus is asked; `call` is what a client does."""

    __test__ = False

    def __init__(self, sock: socket.socket) -> None:
        self._sock = sock
        self._parser = Parser()
        self._serial = 0
        self.names: list[str] = []
        self.signals: list[tuple[Any, ...]] = []

    def call(self, interface: str, method: str, signature: str = "", *body: object) -> Any:
        """The answer to a call: its values, or the name of an error with its texts."""
        return self.answer(self.send(interface, method, signature, *body))

    def send(self, interface: str, method: str, signature: str = "", *body: object) -> int:
        """Call, and wait for nothing."""
        address = DBusAddress(PATH, NAME, interface or None)
        message = new_method_call(address, method, signature or None, body)
        message.header.fields[HeaderFields.sender] = ":1.7"
        self._serial += 1
        self._sock.sendall(message.serialise(serial=self._serial))
        return self._serial

    def answer(self, serial: int) -> Any:
        """What came of a call."""
        while True:
            message = self.next()
            fields = message.header.fields
            if fields.get(HeaderFields.reply_serial) == serial:
                if message.header.message_type is MessageType.error:
                    return fields[HeaderFields.error_name], *message.body
                return message.body

    def next(self) -> Message:
        """The next message that is for others than the bus."""
        while (message := self._step()) is None:
            pass
        return message

    def wait_for(self, member: str) -> None:
        """Go on until the program has asked the bus for this."""
        while member not in self.names:
            self._step()

    def _step(self) -> Message | None:
        message = self._parser.get_next_message()
        while message is None:
            self._parser.add_data(self._sock.recv(4096))
            message = self._parser.get_next_message()
        fields = message.header.fields
        if message.header.message_type is MessageType.signal:
            self.signals.append(message.body)
        elif fields.get(HeaderFields.destination) == "org.freedesktop.DBus":
            self._serve(message, fields[HeaderFields.member])
        else:
            return message
        return None

    def _serve(self, message: Message, member: str) -> None:
        answers: dict[str, tuple[str, tuple[object, ...]]] = {"Hello": ("s", (":1.1",))}
        if member in ("RequestName", "ReleaseName"):
            self.names.append(member)
        answer = new_method_return(message, *answers.get(member, ("u", (1,))))
        self._serial += 1
        self._sock.sendall(answer.serialise(serial=self._serial))


@contextmanager
def on_test_bus(run: Callable[[DBusConnection], object]) -> Iterator[TestBus]:
    """A program that serves on a bus, and that bus; the program has ended at the end."""
    ours, theirs = socket.socketpair()
    ours.settimeout(WAIT_S)
    bus = TestBus(ours)

    def program() -> None:
        with DBusConnection(theirs) as connection:
            run(connection)

    thread = threading.Thread(target=program)
    thread.start()
    try:
        bus.wait_for("RequestName")
        yield bus
    finally:
        ours.shutdown(socket.SHUT_RDWR)
        thread.join(WAIT_S)
        ours.close()
