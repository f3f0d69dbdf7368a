"""The API for configs. Only administrators see contents, because configs hold secrets."""

from __future__ import annotations

import asyncio
import time
from base64 import b64decode, b64encode
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import asdict

from services.cluster.group_config import groups, keys, report, store
from services.cluster.group_config.groups import GroupError
from services.cluster.group_config.history import History
from services.cluster.group_config.model import MAX_CONFIG_BYTES, too_large
from services.cluster.group_config.validation import Validation, validate
from services.fleet.api.access import Role
from services.fleet.api.routes import Caller, Json, Request, RequestError, Route, reply
from services.fleet.registry import Registry
from services.lib.errors import StrakeError
from services.lib.text.controls import drop_unprintable
from services.lib.transport.http import HttpResponse

MAX_GROUPS = 32
"""The most groups that one request may set, because they are stored in one etcd transaction."""
_MAX_AUTHOR = 100

Validate = Callable[[bytes], Awaitable[Validation]]
Ungranted = Callable[[Sequence[str]], Awaitable[list[str]]]


class ConfigApi:
    """The request handlers.

    `ungranted` is given the etcd keys that a config's templates use, and returns those that workers
    may not read.
    """

    def __init__(
        self, registry: Registry, ungranted: Ungranted, check: Validate = validate
    ) -> None:
        self._registry = registry
        self._store = registry.store
        self._ungranted = ungranted
        self._check = check
        self._checking = asyncio.Lock()
        self.routes = (
            Route("GET", "config", Role.VIEWER, self._status),
            Route("POST", "config", Role.ADMIN, self._set),
            Route("GET", "config/*", Role.ADMIN, self._get),
            Route("DELETE", "config/*", Role.ADMIN, self._remove),
            Route("POST", "config/*/rollback", Role.ADMIN, self._roll_back),
            Route("GET", "config-texts/*", Role.ADMIN, self._text, machines=True),
        )

    async def _status(self, request: Request) -> HttpResponse:
        """Describe the groups and the rollout of their configs.

        `stalled` in the response is why no rollout can go on, or "".
        """
        only = set(map(groups.parse, request.query.get("group", ())))
        snapshot = await store.read(self._store)
        machines = await self._registry.machines()
        # The key `engine` has "MACHINE_ID LEASE" of the leader, which carries out the rollouts.
        # Only a fleetd that supports configs writes its machine's key under `keys.LIVE`.
        engine = (await self._store.get(["engine"])).get("engine")
        leader = (engine.value or b"").decode().partition(" ")[0] if engine else ""
        stalled = ""
        if not leader:
            stalled = "no machine leads the engine"
        elif not snapshot.revision(keys.LIVE + leader):
            stalled = (
                f"the engine's leader, {leader}, has a fleetd that is too old; "
                "run `systemctl restart fleet` there, so that another machine leads"
            )
        return reply({"groups": report.status_json(snapshot, machines, only), "stalled": stalled})

    async def _set(self, request: Request) -> HttpResponse:
        """Validate and store the configs of one or more groups."""
        fields = request.json()
        configs = _read_configs(fields)
        checked = {data: await self._validate(data) for data in dict.fromkeys(configs.values())}
        errors = [
            f"{group}: {finding}"
            for group, data in configs.items()
            for finding in checked[data].findings
            if finding.level == "error"
        ]
        if errors:
            raise RequestError(422, "\n".join(errors), "nothing was stored")
        author = _author(request.caller, fields.get("author"))
        remarks = {
            data: await self._findings_json(validation) for data, validation in checked.items()
        }
        edits = await store.set_configs(self._store, configs, author, time.time())
        return reply({"configs": [asdict(edit) | remarks[configs[edit.group]] for edit in edits]})

    async def _validate(self, data: bytes) -> Validation:
        try:
            async with self._checking:  # One child process at a time.
                return await self._check(data)
        except StrakeError as error:
            raise RequestError(
                501,
                error.message,
                "try again, or use --endpoint to reach a machine that has the config service",
            ) from error

    async def _findings_json(self, validation: Validation) -> Json:
        return {
            "findings": list(map(asdict, validation.findings)),
            "needsGrants": await self._ungranted(validation.watched),
        }

    async def _get(self, request: Request) -> HttpResponse:
        """Return a group's current config, or the revision that `?revision=` names.

        The removal of a config is a revision too, which has no digest. If the current revision is a
        removal, the status is 404. A removal that is asked for by its number has empty data.
        """
        stored = await self._history(request)
        number = _read_revision(request.parameter("revision") or None)
        revision = stored.current if number is None else stored.find(number)
        if revision is None or (number is None and not revision.digest):
            why = "it was removed" if revision else "no revision has been applied"
            hint = f"list its revisions: fleetctl config history {stored.group}"
            raise RequestError(404, f"{stored.group} has no config: {why}", hint)
        data = await store.read_text(self._store, revision.digest) if revision.digest else b""
        fields = {"group": stored.group, "data": b64encode(data).decode()}
        return reply(fields | report.revision_json(revision))

    async def _history(self, request: Request) -> History:
        group = groups.parse(request.name)
        try:
            return await store.read_history(self._store, group)
        except GroupError as error:
            raise RequestError(404, error.message, error.hint) from error

    async def _remove(self, request: Request) -> HttpResponse:
        """Remove a group's config."""
        author = _author(request.caller, request.parameter("author"))
        edit = await store.remove(self._store, groups.parse(request.name), author, time.time())
        return reply(asdict(edit))

    async def _roll_back(self, request: Request) -> HttpResponse:
        """Return a group's config to an earlier revision."""
        fields = request.json()
        group = groups.parse(request.name)
        number = _read_revision(fields.get("revision"))
        author = _author(request.caller, fields.get("author"))
        return reply(asdict(await store.roll_back(self._store, group, number, author, time.time())))

    async def _text(self, request: Request) -> HttpResponse:
        """Return a config by its digest, to a caller who may fetch it."""
        if not await store.may_fetch(self._store, request.caller.machine, request.name):
            raise RequestError(403, "this config is not meant for this machine")
        return reply({"data": b64encode(await store.read_text(self._store, request.name)).decode()})


def _read_configs(fields: Json) -> Mapping[str, bytes]:
    entries = fields.get("configs")
    configs: dict[str, bytes] = {}
    if not isinstance(entries, list) or not 0 < len(entries) <= MAX_GROUPS:
        raise RequestError(400, f"configs must be a list of 1 to {MAX_GROUPS} objects")
    for entry in entries:
        try:
            group = groups.parse(entry["group"])
            data = b64decode(entry["data"], validate=True)
        except keys.DECODE_ERRORS:
            raise RequestError(400, "each config needs a group, and data in base64") from None
        if group in configs:
            raise RequestError(400, f"{group} is given twice", "a group has one config")
        if not data.strip():
            hint = f"to take the config off the machines: fleetctl config remove {group}"
            raise RequestError(400, f"the config for {group} is empty", hint)
        configs[group] = data
    if sum(map(len, set(configs.values()))) > MAX_CONFIG_BYTES:
        raise RequestError(413, *too_large(len(configs)))
    return configs


def _read_revision(value: object) -> int | None:
    if value is None:
        return None
    if not (str(value).isdecimal() and len(str(value)) < 10):
        raise RequestError(400, "a revision is a number")
    return int(str(value))


def _author(caller: Caller, claimed: object) -> str:
    """Return the author to record for a change.

    That is the name on the caller's certificate. Without a certificate, it is the name that the
    caller has `claimed`, with the caller's address: "alice from 10.0.0.7". A local caller has no
    address, and is recorded as "local" if it claims no name.
    """
    name = drop_unprintable(str(claimed or ""))[:_MAX_AUTHOR]
    if caller.name:
        return caller.name
    if not caller.address:
        return name or "local"
    return f"{name} from {caller.address}" if name else caller.address
