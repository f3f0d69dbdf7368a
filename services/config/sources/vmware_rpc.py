"""VMware's remote procedure calls without open-vm-tools.

A program in the machine reads an IO port that belongs to nobody, with numbers in its registers; the
hypervisor sees that and answers in them. It needs no privilege, and would end the program anywhere
else, so the processor is asked first whose machine this is. Messages go four bytes at a time: the
quicker way cannot read the memory of encrypted machines.

Registers are a list of six numbers: rax, rbx, rcx, rdx, rsi, rdi.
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
"""One instruction: takes the registers before it, and gives those after it."""

CPUID = b"\x0f\xa2"
_READ_PORT = b"\xed"  # in eax, dx
_BEFORE = bytes.fromhex("5357 488b07 488b5f08 488b4f10 488b5718 488b7720 488b7f28")
"""push rbx; push rdi; then the registers from where rdi points to."""
_AFTER = bytes.fromhex("48873c24 488907 48895f08 48894f10 48895718 48897720 58 48894728 5b c3")
"""rdi again from the stack; the registers to there; pop rbx; ret."""

_HYPERVISOR_LEAF = 0x40000000
_MAGIC, _PORT = 0x564D5868, 0x5658
_VERSION, _MESSAGE = 10, 30
_OPEN, _SEND_SIZE, _SEND, _RECEIVE_SIZE, _RECEIVE, _RECEIVED, _CLOSE = range(7)
_RPCI = 0x49435052 | 0x80000000  # its protocol's name, and a wish for a cookie
_SUCCESS, _WAITING, _CHECKPOINT = 0x01, 0x02, 0x10
_TRIES = 5


class Instruction:
    """Machine code as a function. The process must be allowed memory to write and execute."""

    def __init__(self, code: bytes) -> None:
        allowed = mmap.PROT_READ | mmap.PROT_WRITE | mmap.PROT_EXEC
        self._memory = mmap.mmap(-1, mmap.PAGESIZE, prot=allowed)
        self._memory.write(_BEFORE + code + _AFTER)
        place = ctypes.addressof(ctypes.c_char.from_buffer(self._memory))
        self._function = ctypes.CFUNCTYPE(None, ctypes.c_void_p)(place)

    def __call__(self, registers: list[int]) -> list[int]:
        values = (ctypes.c_uint64 * 6)(*registers)
        self._function(values)
        return list(values)


def is_vmware(cpuid: Call) -> bool:
    """Whether the hypervisor says that it is VMware's."""
    answer = cpuid([_HYPERVISOR_LEAF, 0, 0, 0, 0, 0])
    return b"".join(value.to_bytes(4, "little") for value in answer[1:4]) == b"VMwareVMware"


def port() -> Call | None:
    """The port of this machine's hypervisor; None where there is none."""
    if not is_vmware(Instruction(CPUID)):
        return None
    call = Instruction(_READ_PORT)
    # Whoever runs the machine may leave the port to the kernel: then this ends a process.
    return call if _survives(lambda: call([_MAGIC, 0, _VERSION, _PORT, 0, 0])) else None


def variables(call: Call) -> Callable[[str], str]:
    """Reads `guestinfo` variables; "" for one that is not there."""

    @cache
    def value(name: str) -> str:
        answer = ask(call, f"info-get guestinfo.{name}".encode())
        status, _, found = answer.rstrip(b"\0").partition(b" ")
        return found.decode("utf-8", "replace") if status == b"1" else ""

    return value


def ask(call: Call, message: bytes) -> bytes:
    """The hypervisor's answer to a message.

    Raises:
        SourceError: it takes none.
    """
    for _ in range(_TRIES):
        try:
            with_cookie = _exchange(call, (_OPEN, _RPCI), (0, 0, 0))
            channel = (with_cookie[3] >> 16, with_cookie[4], with_cookie[5])
            try:
                _send(call, channel, message)
                return _receive(call, channel)
            finally:
                with suppress(SourceError, InterruptedError):  # all was said
                    _exchange(call, (_CLOSE, 0), channel)
        except InterruptedError:  # the machine was saved or moved meanwhile
            continue
    raise SourceError("VMware answers no question about guestinfo variables")


def _exchange(call: Call, request: tuple[int, int], channel: tuple[int, int, int]) -> list[int]:
    kind, value = request
    number, high, low = channel
    command = [_MAGIC, value, _MESSAGE | kind << 16, _PORT | number << 16, high, low]
    answer = [register & 0xFFFFFFFF for register in call(command)]
    status = answer[2] >> 16
    if status & _SUCCESS:
        return answer
    if status & _CHECKPOINT:
        raise InterruptedError
    raise SourceError("VMware refuses a question about guestinfo variables")


def _send(call: Call, channel: tuple[int, int, int], message: bytes) -> None:
    _exchange(call, (_SEND_SIZE, len(message)), channel)
    for start in range(0, len(message), 4):
        part = int.from_bytes(message[start : start + 4], "little")
        _exchange(call, (_SEND, part), channel)


def _receive(call: Call, channel: tuple[int, int, int]) -> bytes:
    answer = _exchange(call, (_RECEIVE_SIZE, 0), channel)
    if not answer[2] >> 16 & _WAITING or answer[1] > LIMIT:
        raise SourceError("VMware has no answer to a question about guestinfo variables")
    parts = [
        _exchange(call, (_RECEIVE, _SUCCESS), channel)[1].to_bytes(4, "little")
        for _ in range(0, answer[1], 4)
    ]
    _exchange(call, (_RECEIVED, _SUCCESS), channel)
    return b"".join(parts)[: answer[1]]


def _survives(deed: Callable[[], object]) -> bool:
    """Whether a process that does this lives on: done by a child."""
    child = os.fork()
    if not child:
        deed()
        os._exit(0)
    return os.waitpid(child, 0)[1] == 0
