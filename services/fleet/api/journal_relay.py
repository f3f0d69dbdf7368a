"""What a machine has to say of a unit, asked from anywhere: what it logged, or how it is.

Machines need no port for it: the question goes through the registry, as a key that the machine
watches, and so does the answer. Both vanish with a lease.
"""

from __future__ import annotations

import asyncio
import logging
import re
import secrets
from collections.abc import Awaitable, Callable
from typing import Any

from services.fleet.api.cluster import Answer, Question
from services.fleet.registry import Change, Guard, Store, StoreError, changes

log = logging.getLogger("strake.fleet.journal_relay")

MOST_LINES = 2000
MOST_BYTES = 512 << 10
PATIENCE_S = 5.0
"""For an answer; the keys live some seconds longer."""
_PAUSE_S = 1.0
_NOTE = re.compile(r"-- (?:cursor|status): ([\w=;]+)")
"""The last line of an answer."""

Read = Callable[[Question], Awaitable[bytes]]
"""From a question to the answer."""


async def ask(store: Store, machine: str, question: Question) -> Answer:
    """What a machine says. Raises StoreError, TimeoutError: no answer came."""
    lease = await store.grant(round(2 * PATIENCE_S))
    number = secrets.token_hex(8)
    asked, answered = f"asked/{machine}/{number}", f"answered/{number}"
    try:
        _, revision = await store.read(answered)
        value = changes.dump(_fields(question))
        await store.commit([Change((), ((asked, value),), (), lease)])
        async with asyncio.timeout(PATIENCE_S):
            async for items in store.watch(answered, revision + 1):
                for item in items:
                    if item.value is not None:
                        return _answer(item.value.decode("utf-8", "replace"))
    finally:
        await store.revoke(lease)
    raise TimeoutError


def _fields(question: Question) -> dict[str, Any]:
    # A machine with an older version knows `unit` and `lines`, and answers nothing without both.
    if question.lines is None:
        return {"unit": question.unit, "status": True}
    return {
        "unit": question.unit,
        "lines": min(question.lines, MOST_LINES),
        "output": question.output,
        "after": question.after,
    }


def _question(fields: dict[str, Any]) -> Question:
    """A question as it was stored. Raises ValueError, KeyError, TypeError."""
    if fields.get("status"):
        return Question(str(fields["unit"]))
    output, after = (str(fields.get(key, "")) for key in ("output", "after"))
    return Question(str(fields["unit"]), int(fields["lines"]), output or "short-iso", after)


def _answer(text: str) -> Answer:
    start = text.rstrip("\n").rfind("\n") + 1
    note = _NOTE.fullmatch(text[start:].rstrip("\n"))
    return Answer(text[:start], note[1]) if note else Answer(text)


async def answer(store: Store, machine: str, read: Read) -> None:
    """Answer for a machine, until this is cancelled."""
    prefix = f"asked/{machine}/"
    while True:
        try:
            _, revision = await store.read(prefix)
            async with asyncio.TaskGroup() as group:
                async for items in store.watch(prefix, revision + 1):
                    for item in items:
                        if item.value is not None:
                            # One that takes long holds up no other.
                            group.create_task(_reply(store, item.key, item.value, read))
        except* StoreError as errors:
            error = errors.exceptions[0]
            log.warning("nobody can ask about units here for now: %s", error)
            await asyncio.sleep(_PAUSE_S)


async def _reply(store: Store, key: str, question: bytes, read: Read) -> None:
    try:
        async with asyncio.timeout(PATIENCE_S):  # After that nobody waits for it.
            text = await read(_question(changes.load(question)))
    except TimeoutError:
        log.warning("this machine takes too long to answer %s", key)
        return
    except (ValueError, KeyError, TypeError) as error:
        log.warning("cannot read %s: %s", key, error)
        return
    lease = await store.grant(round(PATIENCE_S))
    answered = f"answered/{key.rpartition('/')[2]}"
    # Whoever asked may have gone, and taken the question along.
    asked = Guard(key, exists=True)
    await store.commit([Change((asked,), ((answered, text[-MOST_BYTES:]),), (), lease)])


async def from_systemd(question: Question) -> bytes:
    """What this machine's systemd and its journal say."""
    if question.lines is None:
        words = ["status", "--full", "--no-pager", "--", question.unit]
        text, status = await _run("systemctl", *words)
        return text + f"-- status: {status}\n".encode()
    words = [f"--unit={question.unit}", f"--lines={question.lines}", f"--output={question.output}"]
    if question.after:
        words.append(f"--after-cursor={question.after}")
    text, _ = await _run("journalctl", *words, "--no-pager", "--quiet", "--show-cursor")
    return text


async def _run(*words: str) -> tuple[bytes, int | None]:
    pipe, null = asyncio.subprocess.PIPE, asyncio.subprocess.DEVNULL
    process = await asyncio.create_subprocess_exec(
        *words, stdin=null, stdout=pipe, stderr=asyncio.subprocess.STDOUT
    )
    try:
        text, _ = await process.communicate()
    finally:
        if process.returncode is None:
            process.kill()
    return text, process.returncode
