"""Put the parts together: one ASGI application, and the tasks that run beside it."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from http import HTTPStatus
from pathlib import Path
from urllib.parse import quote, urlsplit

from fastapi import FastAPI
from starlette.datastructures import MutableHeaders
from starlette.requests import Request
from starlette.responses import JSONResponse
from starlette.types import Message, Receive, Scope, Send

from services.lib import omaha
from services.lib.errors import StrakeError
from services.lib.runtime import tasks
from services.update_server import locks, web
from services.update_server.api import delivery
from services.update_server.api.app import install as install_api
from services.update_server.auth import closed
from services.update_server.auth.machines import MachineCredentials
from services.update_server.auth.roles import Role
from services.update_server.checks.admission import Admission
from services.update_server.checks.batches import Batches
from services.update_server.checks.endpoint import OmahaEndpoint
from services.update_server.checks.retention import Retention, sweep
from services.update_server.checks.ticker import Ticker
from services.update_server.context import Server
from services.update_server.errors import UnavailableError
from services.update_server.health import Health
from services.update_server.options import Options
from services.update_server.repository import files
from services.update_server.repository.importer import ReleaseImporter
from services.update_server.repository.location import Location
from services.update_server.store import machines, restore_history

OMAHA_PATHS = (omaha.UPDATE_PATH, f"{omaha.UPDATE_PATH}/")
_TICK = 1.0

_log = logging.getLogger(__name__)


class App:
    """The whole server as an ASGI application. It answers requests only within `running`."""

    def __init__(self, server: Server, options: Options, cache: Path) -> None:
        """`cache` is a directory for the repository's verified metadata."""
        self._server = server
        self._options = options
        self._credentials = MachineCredentials(server.db)
        self._admission = Admission(options.new_machines_per_minute, options.max_machines)
        self._ticker = Ticker(server)
        self._batches = Batches(server, self._admission)
        self._omaha = OmahaEndpoint(
            server, self._batches, self._credentials.identify, options.api.public_url
        )
        self._health = Health(server)
        self._database_moved = False
        place = options.repository
        location = Location(place, options.max_metadata_age) if place else None
        self._location = location
        self._importer = (
            ReleaseImporter(server, location, options.root, cache) if location else None
        )
        if location is None:
            server.files.served = frozenset()
            server.files.outage = "the update server was started without --repository"
        directory = location.directory if location else None

        public = options.api.public_url
        servers = [{"url": public}] if public else None
        # This handles every request but Omaha's, which bypass FastAPI's routing.
        self._others = FastAPI(docs_url=None, redoc_url=None, servers=servers)
        self._others.add_route("/healthz", self._health.respond, include_in_schema=False)
        brand = web.Brand.load(
            directory,
            options.brand_name,
            options.brand_colour,
            options.brand_logo,
            options.brand_css,
        )
        self._others.router.routes += [
            *([files.route(location, self._may_read)] if location else []),
            *locks.routes(locks.Locks(server.db, server.clock), self._may_lock),
            *web.routes(brand),
        ]
        install_api(self._others, server, options.api)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handle one request."""
        if scope["path"].startswith("//"):
            # Some clients append their path to a URL that ends in a slash.
            scope = {**scope, "path": "/" + scope["path"].lstrip("/")}
        if refusal := self._outdated(scope["path"]):
            response = JSONResponse(
                {"message": refusal, "hint": ""}, HTTPStatus.SERVICE_UNAVAILABLE
            )
            return await response(scope, receive, send)
        if scope["path"] in OMAHA_PATHS:
            return await self._omaha(scope, receive, send)
        if self._importer and scope["path"].startswith("/api/"):
            # A script may publish a release and start its rollout in the next line.
            with contextlib.suppress(StrakeError):
                await self._importer.catch_up()
        return await self._others(scope, receive, self._with_public_redirects(scope, send))

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Read the repository, and run the background tasks until the block ends.

        Raises:
            StrakeError: the repository cannot be used.
        """
        if self._importer:
            await self._importer.start()
        async with self._server.db.write() as conn:
            await closed.end_needless_opening(conn, has_login=self._has_login)
        await self._tick()
        db = self._server.db
        clock = self._server.clock
        options = self._options
        retention = Retention(options.gone_after, options.forget_after, options.audit_retention)
        work = [
            self._batches.run(),
            _repeat("advance rollouts", _TICK, self._tick),
            _repeat("deliver webhooks", _TICK, lambda: delivery.run(db)),
            _repeat(
                "age out machines",
                retention.interval,
                lambda: sweep(db, retention, clock(), self._ticker.listening_since),
            ),
        ]
        if self._importer:
            work.append(_repeat("store the repository's releases", _TICK, self._importer.refresh))
        async with tasks.running(*work):
            yield

    async def _tick(self) -> None:
        """Advance the rollouts, and refresh what requests need to know without a query."""
        try:
            await self._ticker.tick()
        except Exception as error:
            # The health check reports an unreachable database by itself. Any other error means that
            # rollouts have stalled on this replica.
            self._health.stalled = not isinstance(error, UnavailableError)
            raise
        self._health.stalled = False
        async with self._server.db.read() as conn:
            self._admission.machines = await machines.total(conn)
            # `update-server move` refuses to copy a database while a server is connected to it. But
            # behind a connection pooler, the command may not see this server. So the server itself
            # looks for the mark that a move leaves in the old database.
            self._database_moved = bool((await restore_history.load(conn)).moved_to)

    def _outdated(self, path: str) -> str:
        """Return the reason to refuse a request with status 503, or "" if it can be answered.

        If the database has been moved elsewhere, every request is refused. If the release
        repository has been moved, only the requests for its files are refused.
        """
        if self._database_moved:
            return "the database has moved, and the update server still uses the old one"
        if self._server.files.moved and path.startswith(f"{omaha.REPOSITORY_PATH}/"):
            return self._server.files.outage
        return ""

    @property
    def _has_login(self) -> bool:
        return self._location is not None and self._location.has_login

    async def _closed(self) -> closed.Closed:
        async with self._server.db.read() as conn:
            return await closed.load(conn, has_login=self._has_login)

    async def _may_read(self, request: Request, name: str) -> bool:
        """Return whether a request may read a file of the repository.

        A *closed* file needs a machine credential, and one for any group of the OS will do. All
        other files are public.
        """
        caller = await self._credentials.identify(request.headers.get("authorization"))
        if caller and any(grant.app_id in (None, omaha.OS_APP_ID) for grant in caller.grants):
            return True
        return not (await self._closed()).has_file(name)

    async def _may_lock(self, request: Request, client: str) -> bool:
        """Return whether a request may take or release the reboot lock in a client's name.

        The locks are closed if a flag says so, or if a group requires credentials. The request then
        needs a valid machine credential. If `client` is the lock ID of a machine in such a group,
        the credential must be valid for that group.
        """
        if not (self._options.require_lock_credential or (await self._closed()).locks):
            return True
        caller = await self._credentials.identify(request.headers.get("authorization"))
        if caller is None:
            return False
        async with self._server.db.read() as conn:
            protected = await machines.protected_groups(conn, client)
        return not protected or any(caller.has(Role.MACHINE, *group) for group in protected)

    def _with_public_redirects(self, scope: Scope, send: Send) -> Send:
        """Wrap `send`, so that the router's redirects begin with the server's public URL.

        The router redirects in order to add or remove a final slash. Behind a reverse proxy, it
        would name the server's internal address. Redirects for the repository's files are left
        alone, because they can lead to another server.
        """
        public = self._options.api.public_url
        if not public or scope["path"].startswith(f"{omaha.REPOSITORY_PATH}/"):
            return send

        async def rewriting(message: Message) -> None:
            if message.get("status") == HTTPStatus.TEMPORARY_REDIRECT:
                headers = MutableHeaders(scope=message)
                place = urlsplit(headers["location"])._replace(scheme="", netloc="")
                headers["location"] = quote(public, safe=":/%[]") + place.geturl()
            await send(message)

        return rewriting


async def _repeat(task: str, interval: float, step: Callable[[], Awaitable[None]]) -> None:
    """Run `step` at intervals, whatever it raises.

    An error that repeats is logged only once. Another line is logged when the step works again.
    """
    problem = ""
    while True:
        await asyncio.sleep(interval)
        try:
            await step()
        except Exception as error:  # noqa: BLE001 - the task must outlive any one failure
            if repr(error) != problem:
                unexpected = not isinstance(error, StrakeError)
                _log.error("cannot %s: %s", task, error, exc_info=unexpected)
            problem = repr(error)
        else:
            if problem:
                _log.info("can %s again", task)
            problem = ""
