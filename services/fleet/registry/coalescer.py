"""Calls joined into few: what comes while one is under way is done together by the next."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Generic, TypeVar

Question = TypeVar("Question")
Answer = TypeVar("Answer")


class Coalescer(Generic[Question, Answer]):
    """`do` takes what several callers want, and has an answer for each. All hear of its errors."""

    def __init__(self, do: Callable[[Sequence[Question]], Awaitable[Sequence[Answer]]]) -> None:
        self._do = do
        self._waiting: list[tuple[Question, asyncio.Future[Answer]]] = []
        self._work: asyncio.Task[None] | None = None

    async def __call__(self, question: Question) -> Answer:
        """Ask, alone or with others."""
        answer: asyncio.Future[Answer] = asyncio.get_running_loop().create_future()
        self._waiting.append((question, answer))
        if self._work is None:
            self._work = asyncio.create_task(self._run())
        return await answer

    async def _run(self) -> None:
        """A task of its own: whoever asked first may be cancelled, and the others are not."""
        try:
            while self._waiting:
                group, self._waiting = self._waiting, []
                await self._answer(group)
        finally:
            self._work = None

    async def _answer(self, group: Sequence[tuple[Question, asyncio.Future[Answer]]]) -> None:
        try:
            found = await self._do([question for question, _ in group])
        except Exception as error:  # noqa: BLE001 - those who asked raise it
            for _, answer in group:
                if not answer.done():
                    answer.set_exception(error)
            return
        for (_, answer), one in zip(group, found, strict=True):
            if not answer.done():
                answer.set_result(one)
