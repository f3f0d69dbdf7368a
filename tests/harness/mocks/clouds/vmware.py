"""Mock of VMware's backdoor interface, through which a guest accesses `guestinfo`.

It follows `backdoor_def.h` and `guest_msg_def.h` of open-vm-tools. An RPC channel carries one
request and one response, four bytes at a time in CPU registers. When the machine is checkpointed or
migrated, the hypervisor drops its channels and reports this once. A guest can set a
variable, but can neither delete it nor set it to the empty string.
"""

from __future__ import annotations

from collections.abc import MutableMapping
from dataclasses import dataclass

_MAGIC = 0x564D5868
_PORT = 0x5658
_MESSAGE = 30
_OPEN, _SEND_SIZE, _SEND, _RECEIVE_SIZE, _RECEIVE, _RECEIVED, _CLOSE = range(7)
_SUCCESS = 0x01
_WAITING = 0x02
_CHECKPOINT = 0x10
_HIGH_BANDWIDTH = 0x80
_RPCI = 0x49435052
_CHANNEL = 3
_COOKIE = (0x1234ABCD, 0x5678EF01)


@dataclass(slots=True)
class Hypervisor:
    """A callable that maps the registers before a backdoor call to the registers after it."""

    variables: MutableMapping[str, str]
    migrates_after: int = -1
    """The number of calls after which the machine is migrated to another host."""
    refuses: bool = False
    _size: int = 0
    _request: bytes = b""
    _response: bytes = b""
    _open: bool = False

    def __call__(self, registers: list[int]) -> list[int]:
        rax, rbx, rcx, rdx, rsi, rdi = registers
        if rax != _MAGIC or rdx & 0xFFFF != _PORT or rcx & 0xFFFF != _MESSAGE:
            return [0xFFFFFFFF, *registers[1:]]
        kind = rcx >> 16
        channel = rdx >> 16
        self.migrates_after -= 1
        if self.migrates_after == 0:
            self._open = False
            return [rax, rbx, _CHECKPOINT << 16, rdx, rsi, rdi]
        if self.refuses or (
            kind != _OPEN and not (self._open and (channel, rsi, rdi) == (_CHANNEL, *_COOKIE))
        ):
            return [rax, rbx, 0, rdx, rsi, rdi]
        if kind == _OPEN:
            self._open = rbx & 0x7FFFFFFF == _RPCI
            return [rax, rbx, _SUCCESS << 16, _CHANNEL << 16, *_COOKIE]
        status, value, reply = self._message(kind, rbx)
        return [rax, value, status << 16, reply << 16, rsi, rdi]

    def _message(self, kind: int, value: int) -> tuple[int, int, int]:
        """Handle one message of an open channel; return the reply's status, value and type."""
        if kind == _SEND_SIZE:
            self._size = value
            self._request = b""
            return _SUCCESS | _HIGH_BANDWIDTH, 0, 0
        if kind == _SEND:
            self._request += value.to_bytes(4, "little")
            if len(self._request) >= self._size:
                self._response = self._handle_rpc(self._request[: self._size])
            return _SUCCESS, 0, 0
        if kind == _RECEIVE_SIZE:
            return _SUCCESS | _WAITING | _HIGH_BANDWIDTH, len(self._response), _SEND_SIZE
        if kind == _RECEIVE:
            part = self._response[:4]
            self._response = self._response[4:]
            return _SUCCESS, int.from_bytes(part, "little"), _SEND
        if kind == _CLOSE:
            self._open = False
        return _SUCCESS, 0, 0

    def _handle_rpc(self, request: bytes) -> bytes:
        if request.startswith(b"info-set guestinfo."):
            name, _, text = request.decode().removeprefix("info-set guestinfo.").partition(" ")
            if not text:
                return b"0 Two and exactly two arguments expected"
            self.variables[name] = text
            return b"1 "
        name = request.decode().removeprefix("info-get guestinfo.")
        value = self.variables.get(name)
        return b"0 No value found" if value is None else f"1 {value}".encode()
