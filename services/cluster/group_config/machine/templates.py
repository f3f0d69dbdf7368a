"""Has the templates rendered whenever one of their keys changes.

A template is a file in a config whose content is filled in from keys in etcd. A job of the config
service renders the templates, and this module watches their keys.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import aclosing, suppress

from services.cluster.group_config.machine import ranges
from services.cluster.group_config.machine.jobs import Jobs
from services.etcd.client.gateway import GatewayClient
from services.fleet.registry import StoreError
from services.lib.runtime.retry import Backoff
from services.lib.runtime.tasks import until_first_error

_DEBOUNCE_S = 0.2
_PAUSE_S = 2.5
"""The pause after each rendering. A rendering may restart units, and systemd gives up on a unit
that is started six times in 10 seconds."""
_RETRY = Backoff(2.0, 60.0)
_GRANT_RETRY_S = 5.0
"""etcd has no watch for permissions, so a denied key is asked for again."""


class Templates:
    """Keeps the templates of this machine's config rendered.

    `problems` says which files are not up to date. `on_change` is called whenever `problems`
    changes.
    """

    def __init__(self, etcd: GatewayClient, jobs: Jobs, on_change: Callable[[], object]) -> None:
        self._etcd = etcd
        self._jobs = jobs
        self._on_change = on_change
        self._stale = asyncio.Event()
        """Set when a rendering is needed."""
        self._replaced = asyncio.Event()
        """Set when another config has been applied."""
        self.problems: tuple[str, ...] = ()

    def reload(self) -> None:
        """Follow the templates of another config, which has just been applied."""
        problems, _ = self._jobs.last_rendering()  # Applying a config also renders its templates.
        self._report(problems)
        self._replaced.set()

    async def run(self) -> None:
        """Work until cancelled."""
        while True:
            self._replaced.clear()
            if not (names := self._jobs.watched()):
                self._report(())
                await self._replaced.wait()
                continue
            with suppress(_ReplacedError):
                await until_first_error(self._wait(), self._render(), *map(self._watch, names))

    async def _wait(self) -> None:
        """Raise `_ReplacedError` once another config has been applied, to end the watches."""
        await self._replaced.wait()
        raise _ReplacedError

    async def _watch(self, name: str) -> None:
        """Ask for a rendering whenever the key `name`, or a key below it, may have changed.

        If access to the key is denied, one rendering is requested, which reports that as a problem.
        """
        was_denied = False
        while True:
            try:
                keys, response = await ranges.read(self._etcd, name, {"count_only": True})
                was_denied = False
                self._stale.set()
                revision = int(response["header"]["revision"])
                async with aclosing(ranges.changes(self._etcd, keys, revision)) as batches:
                    async for batch in batches:
                        if any(ranges.covers(name, key) for key in batch):
                            self._stale.set()
            except ranges.DeniedError:
                if not was_denied:
                    self._stale.set()
                was_denied = True
            except StoreError:
                pass  # the agent reports that etcd is away, and the files stay as they are
            await asyncio.sleep(_GRANT_RETRY_S if was_denied else _RETRY.first)

    async def _render(self) -> None:
        """Render whenever `_stale` is set. After a failure, also retry with a growing delay."""
        failures = 0
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(_RETRY.delay(failures) if failures else None):
                    await self._stale.wait()
            await asyncio.sleep(_DEBOUNCE_S)
            self._stale.clear()
            problems, retry = await self._jobs.render()
            self._report(problems)
            failures = failures + 1 if retry else 0
            await asyncio.sleep(_PAUSE_S)

    def _report(self, problems: tuple[str, ...]) -> None:
        if problems != self.problems:
            self.problems = problems
            self._on_change()


class _ReplacedError(Exception):
    """The machine has another config."""
