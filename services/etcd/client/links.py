"""Connection management: one gRPC channel per endpoint, with one endpoint active at a time.

Requests are sent only on connected channels. A request that could not be sent has therefore had no
effect, and can fail over to the next endpoint even if it is not idempotent.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

import grpc
import grpc.aio

from services.etcd.client.config import ClientConfig
from services.etcd.client.credentials import trust
from services.etcd.client.diagnosis import diagnose
from services.etcd.client.endpoints import Endpoint
from services.etcd.client.errors import DeadlineError, UnusableEndpointError
from services.etcd.client.methods import STATUS
from services.lib.runtime import tasks

FOREVER = float("inf")
ROUND_PAUSE_S = 0.05
"""The delay before trying all endpoints again, after none could be connected."""
HEAD_START_S = 0.25
"""The delay before also dialling the next endpoint (Happy Eyeballs, RFC 8305)."""
PROBE_S = 0.5
"""The timeout of the request with which `Link.why` obtains gRPC's error message."""
DIAGNOSE_AFTER_S = 5.0

Channel = grpc.aio.Channel
State = grpc.ChannelConnectivity


class Link:
    """The connection to one endpoint. Its gRPC channel is created on first use."""

    def __init__(self, endpoint: Endpoint, config: ClientConfig) -> None:
        self.endpoint = endpoint
        self._config = config
        self._channel: Channel | None = None
        self._channel_lock = asyncio.Lock()
        self._last_error = ""

    @property
    def channel(self) -> Channel:
        """The gRPC channel. It exists only after a successful call to `connected`."""
        assert self._channel is not None
        return self._channel

    @property
    def ready(self) -> bool:
        """Whether the channel is currently connected."""
        channel = self._channel
        return channel is not None and channel.get_state(try_to_connect=True) is State.READY

    async def connected(self, until: float) -> bool:
        """Connect, and return whether that succeeded before the event loop time `until`."""
        channel = await self._ensure_channel()
        if channel is None:
            return False
        while (state := channel.get_state(try_to_connect=True)) is not State.READY:
            if state in (State.TRANSIENT_FAILURE, State.SHUTDOWN):
                return False
            try:
                async with asyncio.timeout_at(None if until == FOREVER else until):
                    await channel.wait_for_state_change(state)
            except TimeoutError:
                return False
        return True

    async def why(self) -> str:
        """Return gRPC's error message for why the endpoint is unreachable."""
        if self._channel is None:
            return self._last_error
        try:
            await self._channel.unary_unary(*STATUS.wire)(STATUS.request(), timeout=PROBE_S)
        except grpc.aio.AioRpcError as error:
            return error.details() or error.code().name
        return "connected after the deadline"

    async def diagnose(self) -> UnusableEndpointError | None:
        """Return why the endpoint is unusable, if waiting will not change that."""
        return await asyncio.to_thread(diagnose, self.endpoint, self._config.tls)

    async def close(self) -> None:
        """Close the channel and cancel its calls."""
        if self._channel is not None:
            await self._channel.close()

    async def _ensure_channel(self) -> Channel | None:
        async with self._channel_lock:
            if self._channel is None:
                try:
                    self._channel = await self._create_channel()
                except OSError as error:
                    self._last_error = error.strerror or str(error)
        return self._channel

    async def _create_channel(self) -> Channel:
        config = self._config
        credentials, name = await trust(self.endpoint, config.tls, config.dial_timeout)
        options: list[tuple[str, int | str]] = [
            ("grpc.use_local_subchannel_pool", 1),
            ("grpc.enable_retries", 0),
            ("grpc.enable_http_proxy", 0),
            ("grpc.max_receive_message_length", config.max_receive_bytes),
            ("grpc.max_send_message_length", config.max_send_bytes),
            ("grpc.keepalive_time_ms", int(config.keepalive_time * 1000)),
            ("grpc.keepalive_timeout_ms", int(config.keepalive_timeout * 1000)),
            ("grpc.initial_reconnect_backoff_ms", 100),
            # Despite its name, this option is gRPC's timeout for an attempt to connect.
            ("grpc.min_reconnect_backoff_ms", int(config.dial_timeout * 1000)),
            ("grpc.max_reconnect_backoff_ms", 1000),
        ]
        if name:
            options.append(("grpc.ssl_target_name_override", name))
        if credentials is None:
            return grpc.aio.insecure_channel(self.endpoint.target, options)
        return grpc.aio.secure_channel(self.endpoint.target, credentials, options)


class Links:
    """The connections to all endpoints. The current endpoint is used until it fails."""

    def __init__(self, config: ClientConfig, clock: Callable[[], float]) -> None:
        self._config = config
        self._clock = clock
        self._links = [Link(Endpoint.parse(text), config) for text in config.endpoints]
        self._extra_links: dict[str, Link] = {}
        """The links of `connected_to` to endpoints that are not configured."""
        self._current = 0
        self._has_connected = False

    async def connected(self, until: float) -> Link:
        """Return the current link if it is connected, otherwise the first link that connects.

        Raises:
            DeadlineError: no link connected before the event loop time `until`.
        """
        # Without a deadline, a misconfigured client would wait for ever. So if it has never
        # connected, it diagnoses the endpoints once, and fails if all of them are unusable.
        diagnose_at = self._clock() + DIAGNOSE_AFTER_S if until == FOREVER else FOREVER
        while not (link := self._links[self._current]).ready:
            if (connected_link := await self._connect_any(until)) is not None:
                self._current = self._links.index(connected_link)
                self._has_connected = True
                return connected_link
            if self._clock() >= diagnose_at and not self._has_connected:
                diagnose_at = FOREVER
                await self._raise_if_all_unusable()
            if self._clock() + ROUND_PAUSE_S >= until:
                raise await _unreachable(self._links)
            await asyncio.sleep(ROUND_PAUSE_S)
        return link

    async def _raise_if_all_unusable(self) -> None:
        reasons = await asyncio.gather(*(candidate.diagnose() for candidate in self._links))
        if reasons[0] is not None and all(reasons):
            raise reasons[0]

    async def _connect_any(self, until: float) -> Link | None:
        """Return the first link that connects, starting with the current one. None if all fail.

        The attempts are staggered and overlap, so an unresponsive endpoint cannot use up the
        deadline.
        """
        dial_until = min(until, self._clock() + self._config.dial_timeout)
        untried = [*self._links[self._current :], *self._links[: self._current]]
        attempts: dict[asyncio.Task[bool], Link] = {}
        try:
            while untried or attempts:
                if untried:
                    link = untried.pop(0)
                    attempts[asyncio.create_task(link.connected(dial_until))] = link
                done, _ = await asyncio.wait(
                    attempts,
                    timeout=HEAD_START_S if untried else None,
                    return_when=asyncio.FIRST_COMPLETED,
                )
                for task in [task for task in attempts if task in done]:
                    link = attempts.pop(task)
                    if task.result():
                        return link
            return None
        finally:
            await tasks.cancel(*attempts)

    async def connected_to(self, endpoint: str, until: float) -> Link:
        """Return a connected link to `endpoint`, which need not be a configured endpoint.

        Raises:
            DeadlineError: the link did not connect before the event loop time `until`.
        """
        link = self._find(endpoint)
        while not await link.connected(until):
            if self._clock() + ROUND_PAUSE_S >= until:
                raise await _unreachable([link])
            await asyncio.sleep(ROUND_PAUSE_S)
        return link

    @property
    def alone(self) -> bool:
        """Whether only one endpoint is configured."""
        return len(self._links) == 1

    def leave(self, link: Link) -> None:
        """Fail over to the next endpoint, unless another call has already switched from `link`."""
        if self._links[self._current] is link:
            self._current = (self._current + 1) % len(self._links)

    async def close(self) -> None:
        """Close all channels."""
        for link in (*self._links, *self._extra_links.values()):
            await link.close()

    def _find(self, endpoint: str) -> Link:
        for link in self._links:
            if link.endpoint.text == endpoint:
                return link
        if endpoint not in self._extra_links:
            self._extra_links[endpoint] = Link(Endpoint.parse(endpoint), self._config)
        return self._extra_links[endpoint]


async def _unreachable(links: list[Link]) -> DeadlineError:
    """Return the first diagnosis of a link, or else an error with gRPC's message for each link."""
    grpc_messages = asyncio.gather(*(link.why() for link in links))
    diagnoses = asyncio.gather(*(link.diagnose() for link in links))
    reasons, texts = await asyncio.gather(diagnoses, grpc_messages)
    if reason := next(filter(None, reasons), None):
        return reason
    causes = [f"{link.endpoint.text}: {text}" for link, text in zip(links, texts, strict=True)]
    return DeadlineError("no endpoint could be reached in time", "; ".join(causes))
