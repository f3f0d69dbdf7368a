"""VMware's guest RPC (the "backdoor" I/O port protocol), without open-vm-tools.

The guest reads a special I/O port with arguments in its registers. The hypervisor traps the read
and responds in the same registers. This needs no privileges, but crashes the process on any other
platform, so CPUID is checked first. Messages are transferred four bytes at a time, because the
high-bandwidth protocol cannot access the memory of encrypted VMs.

Registers are passed as a list of six integers: rax, rbx, rcx, rdx, rsi, rdi.
"""

from __future__ import annotations

import ctypes
import mmap
import os
from collections.abc import Callable
from contextlib import suppress
from functools import cache

from services.config.sources.metadata import LIMIT, SourceError

Call = Callable[[list[int]], list[int]]
"""Executes one instruction: takes the input registers and returns the output registers."""

CPUID = b"\x0f\xa2"
_READ_PORT = b"\xed"  # in eax, dx
_PROLOGUE = bytes.fromhex("5357 488b07 488b5f08 488b4f10 488b5718 488b7720 488b7f28")
"""The prologue: push rbx and rdi, then load the registers from the array at rdi."""
_EPILOGUE = bytes.fromhex("48873c24 488907 48895f08 48894f10 48895718 48897720 58 48894728 5b c3")
"""The epilogue: restore rdi, store the registers in the array, pop rbx and return."""

_RBX = 1
_RCX = 2
"""Indexes in the list of registers."""

_HYPERVISOR_LEAF = 0x40000000
_MAGIC = 0x564D5868
_PORT = 0x5658
_VERSION = 10
_MESSAGE = 30
"""Commands in rcx: get the version, or take one of the following steps of a message."""
_OPEN, _SEND_SIZE, _SEND, _RECEIVE_SIZE, _RECEIVE, _RECEIVED, _CLOSE = range(7)
_RPCI = 0x49435052 | 0x80000000  # "RPCI", with the flag that requests a cookie
_SUCCESS = 0x01
_WAITING = 0x02
_CHECKPOINT = 0x10
"""Status bits: the step has succeeded, a response is waiting, or the VM was checkpointed."""
_TRIES = 5


class Instruction:
    """Machine code wrapped as a `Call`. The process must be allowed writable, executable memory."""

    def __init__(self, code: bytes) -> None:
        allowed = mmap.PROT_READ | mmap.PROT_WRITE | mmap.PROT_EXEC
        self._memory = mmap.mmap(-1, mmap.PAGESIZE, prot=allowed)
        self._memory.write(_PROLOGUE + code + _EPILOGUE)
        address = ctypes.addressof(ctypes.c_char.from_buffer(self._memory))
        self._function = ctypes.CFUNCTYPE(None, ctypes.c_void_p)(address)

    def __call__(self, registers: list[int]) -> list[int]:
        values = (ctypes.c_uint64 * 6)(*registers)
        self._function(values)
        return list(values)


def is_vmware(cpuid: Call) -> bool:
    """Return whether CPUID reports VMware as the hypervisor vendor."""
    rbx, rcx, rdx = cpuid([_HYPERVISOR_LEAF, 0, 0, 0, 0, 0])[1:4]
    return b"".join(value.to_bytes(4, "little") for value in (rbx, rcx, rdx)) == b"VMwareVMware"


def port() -> Call | None:
    """Return the call that accesses the hypervisor's I/O port, or None if it is unavailable."""
    if not is_vmware(Instruction(CPUID)):
        return None
    call = Instruction(_READ_PORT)
    # The VM's settings may restrict the port to the kernel, in which case the access crashes.
    return call if _survives(lambda: call([_MAGIC, 0, _VERSION, _PORT, 0, 0])) else None


def variables(call: Call) -> Callable[[str], str]:
    """Return a cached lookup function for `guestinfo` variables. Unset variables give ""."""

    @cache
    def value(name: str) -> str:
        response = send_rpc(call, f"info-get guestinfo.{name}".encode())
        status, _, found = response.rstrip(b"\0").partition(b" ")
        return found.decode("utf-8", "replace") if status == b"1" else ""

    return value


def set_variable(call: Call, name: str, value: str) -> None:
    """Set a `guestinfo` variable to a value that is not empty. Raises SourceError."""
    response = send_rpc(call, f"info-set guestinfo.{name} {value}".encode())
    status, _, reason = response.rstrip(b"\0").partition(b" ")
    if status != b"1":
        raise SourceError(
            f"VMware refused to set guestinfo.{name}: {reason.decode(errors='replace')}"
        )


def send_rpc(call: Call, message: bytes) -> bytes:
    """Send an RPC message to the hypervisor and return the response.

    Raises:
        SourceError: the hypervisor rejected the message or did not respond.
    """
    for _ in range(_TRIES):
        try:
            _, _, _, rdx, cookie_high, cookie_low = _exchange(call, (_OPEN, _RPCI), (0, 0, 0))
            channel_id = rdx >> 16
            channel = (channel_id, cookie_high, cookie_low)
            try:
                _send(call, channel, message)
                return _receive(call, channel)
            finally:
                with suppress(SourceError, InterruptedError):  # the exchange is already over
                    _exchange(call, (_CLOSE, 0), channel)
        except InterruptedError:  # the VM was checkpointed or migrated
            continue
    raise SourceError("VMware interrupted every attempt to access a guestinfo variable")


def _exchange(call: Call, request: tuple[int, int], channel: tuple[int, int, int]) -> list[int]:
    """Make one call, and return the registers. The upper half of ecx has the status.

    `request` is a step, such as `_SEND`, and its argument. `channel` is what `_OPEN` has returned:
    an ID, and the two halves of a cookie that every later step must present.
    """
    kind, value = request
    channel_id, cookie_high, cookie_low = channel
    rcx = _MESSAGE | (kind << 16)
    rdx = _PORT | (channel_id << 16)
    command = [_MAGIC, value, rcx, rdx, cookie_high, cookie_low]
    response = [register & 0xFFFFFFFF for register in call(command)]
    status = response[_RCX] >> 16
    if status & _SUCCESS:
        return response
    if status & _CHECKPOINT:
        raise InterruptedError
    raise SourceError("VMware rejected a guestinfo request")


def _send(call: Call, channel: tuple[int, int, int], message: bytes) -> None:
    _exchange(call, (_SEND_SIZE, len(message)), channel)
    for start in range(0, len(message), 4):
        part = int.from_bytes(message[start : start + 4], "little")
        _exchange(call, (_SEND, part), channel)


def _receive(call: Call, channel: tuple[int, int, int]) -> bytes:
    response = _exchange(call, (_RECEIVE_SIZE, 0), channel)
    status = response[_RCX] >> 16
    size = response[_RBX]
    if not status & _WAITING or size > LIMIT:
        raise SourceError("VMware sent no valid response to a guestinfo request")
    parts = [
        _exchange(call, (_RECEIVE, _SUCCESS), channel)[_RBX].to_bytes(4, "little")
        for _ in range(0, size, 4)
    ]
    _exchange(call, (_RECEIVED, _SUCCESS), channel)
    return b"".join(parts)[:size]


def _survives(action: Callable[[], object]) -> bool:
    """Run `action` in a child process, and return whether the child exited normally."""
    child = os.fork()
    if not child:
        action()
        os._exit(0)
    return os.waitpid(child, 0)[1] == 0
