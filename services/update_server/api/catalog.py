"""Applications, and their packages and channels.

The *signed* application is the operating system, whose packages come from the release repository.
Such a package has an *offer* for each of the repository's channels that lists it. Each channel of
this server names one of those as its *source*. Other applications get their packages through this
API, as files at URLs.
"""

from __future__ import annotations

import posixpath
import uuid
from typing import Annotated, Any
from urllib.parse import urlsplit

import sqlalchemy as sa
from pydantic import BaseModel, Field
from sqlalchemy.ext.asyncio import AsyncConnection

from services.update_server import model
from services.update_server.api import routing
from services.update_server.api.access import Access, AppId, Authenticated, one, require_app
from services.update_server.api.flags import require_url
from services.update_server.api.routing import MAX_INTEGER, Input, Items, Name, Text, items
from services.update_server.auth.roles import Role, app_id_of
from services.update_server.errors import ConflictError, InvalidError
from services.update_server.store import catalog, rows
from services.update_server.store.schema import applications, channels, groups, packages, rollouts

router = routing.router("applications")

_Size = Annotated[int, Field(ge=0, le=MAX_INTEGER)]
_SIGNED_HINT = "publish or withdraw releases in the repository, and the server follows it"


class _AppFields(Input):
    label: Text = ""
    description: Text = ""


class AppChanges(_AppFields):
    open_access: bool = Field(
        default=False, description="Give out files and reboot locks without a credential."
    )


class NewApp(_AppFields):
    id: str | None = Field(
        default=None,
        pattern=r"^\{?[A-Za-z0-9][A-Za-z0-9._-]{0,127}\}?$",
        description="The default is a random UUID.",
    )


class _PackageFields(BaseModel):
    version: str
    url: Text = Field(description="The URL of the file.")
    size: _Size = 0
    sha1: str = Field(default="", pattern=r"^([A-Za-z0-9+/]{27}=)?$", description="In base64.")
    sha256: str = Field(default="", pattern=r"^([A-Za-z0-9+/]{43}=)?$", description="In base64.")
    metadata_signature: str = ""
    metadata_size: _Size = 0
    release_notes: str = ""


class NewPackage(_PackageFields, Input):
    pass


class Package(_PackageFields):
    """A version of an application. A signed package has `offers` by channel, and no URL."""

    app_id: str
    offers: dict[str, model.Offer]
    created_at: float


class ChannelChanges(Input):
    version: str | None = Field(default=None, description="Null follows the newest signed release.")
    publish: bool = False


class NewChannel(ChannelChanges):
    name: Name
    source: str = Field(default="", description="The repository's channel that signs its versions.")


class Channel(BaseModel):
    """`version` is the version in effect, and `pinned` tells whether an operator chose it."""

    app_id: str
    name: str
    version: str | None
    pinned: bool
    source: str
    publish: bool


@router.get("/apps")
async def list_apps(access: Authenticated) -> Items[model.Application]:
    """List the applications in which the caller has a role."""
    async with access.db.read() as conn:
        app_rows = await conn.execute(applications.select().order_by(applications.c.id))
    granted_apps = {grant.app_id for grant in access.caller.grants}
    # A grant without an application covers all of them.
    visible = (row for row in app_rows if None in granted_apps or row.id in granted_apps)
    return items([rows.load(model.Application, row) for row in visible])


@router.post("/apps", status_code=201)
async def create_app(access: Authenticated, new: NewApp) -> model.Application:
    """Create an application whose packages are files at URLs."""
    access.caller.require(Role.ADMIN)
    values = {**new.model_dump(), "id": app_id_of(new.id or str(uuid.uuid4()))}
    async with access.db.write() as conn:
        row = await routing.add(conn, applications, values, f"application {values['id']}")
        await catalog.changed(conn, row.id)
        await access.record(conn, "app.created", row.id, row.id, label=new.label)
    return rows.load(model.Application, row)


@router.get("/apps/{app_id}")
async def get_app(access: Authenticated, app_id: AppId) -> model.Application:
    """Show an application."""
    access.caller.require_any_in(app_id)
    async with access.db.read() as conn:
        return rows.load(model.Application, await require_app(conn, app_id))


@router.patch("/apps/{app_id}")
async def update_app(access: Authenticated, app_id: AppId, new: AppChanges) -> model.Application:
    """Change the fields that are given."""
    access.caller.require(Role.ADMIN, app_id)
    async with access.db.write() as conn:
        if new.open_access and not (await require_app(conn, app_id)).signed:
            raise InvalidError(f"the server has no files of {app_id}", "name the application os")
        if values := new.model_dump(exclude_unset=True):
            await conn.execute(applications.update().filter_by(id=app_id).values(values))
            await access.record(conn, "app.updated", app_id, app_id, **values)
        return rows.load(model.Application, await require_app(conn, app_id))


@router.delete("/apps/{app_id}", status_code=204)
async def delete_app(access: Authenticated, app_id: AppId) -> None:
    """Delete an application with its packages, channels, groups and machines."""
    access.caller.require(Role.ADMIN)
    async with access.db.write() as conn:
        await _require_unsigned(conn, app_id)
        await conn.execute(applications.delete().filter_by(id=app_id))
        await access.record(conn, "app.deleted", app_id, app_id)


async def _require_unsigned(conn: AsyncConnection, app_id: str) -> None:
    if (await require_app(conn, app_id, lock=True)).signed:
        raise ConflictError(f"{app_id} comes from the signed repository", _SIGNED_HINT)


@router.get("/apps/{app_id}/packages")
async def list_packages(access: Authenticated, app_id: AppId) -> Items[Package]:
    """List all packages, newest first. A group's token sees the offers of its own channel."""
    async with access.db.read() as conn:
        sources = {channel.source for channel in await _channels(access, conn, app_id)}
        listed = list(map(_package, await conn.execute(packages.select().filter_by(app_id=app_id))))
    if not access.caller.has(Role.VIEWER, app_id):
        # Only an unsigned package has a URL. A signed one is cut down to the caller's channels.
        listed = [package for package in listed if package.url or sources & set(package.offers)]
        for package in listed:
            package.offers = {name: package.offers[name] for name in sources & set(package.offers)}
    return items(
        sorted(listed, key=lambda package: model.version_key(package.version), reverse=True)
    )


@router.post("/apps/{app_id}/packages", status_code=201)
async def create_package(access: Authenticated, app_id: AppId, new: NewPackage) -> Package:
    """Add a package to an application that does not come from the signed repository."""
    access.caller.require(Role.ADMIN, app_id)
    if not model.is_version(new.version):
        raise InvalidError(f"{new.version!r} is not a version such as 1.2.3")
    url_path = urlsplit(require_url("url", new.url, any_scheme=True)).path
    if not posixpath.basename(url_path):
        raise InvalidError(f"the URL {new.url} does not end in the name of a file")
    # The URL is stored in two parts: the directory, and the file name with any query.
    path, mark, query = new.url.partition("?")
    name = posixpath.basename(path) + mark + query
    values = new.model_dump() | {"url": new.url.removesuffix(name), "name": name}
    async with access.db.write() as conn:
        await _require_unsigned(conn, app_id)
        values |= {"app_id": app_id, "created_at": access.now}
        row = await routing.add(conn, packages, values, f"package {new.version}")
        await catalog.changed(conn, app_id)
        await access.record(conn, "package.added", new.version, app_id, sha256=new.sha256)
    return _package(row)


@router.delete("/apps/{app_id}/packages/{version}", status_code=204)
async def delete_package(access: Authenticated, app_id: AppId, version: str) -> None:
    """Delete a package that no channel and no group's current rollout uses."""
    access.caller.require(Role.ADMIN, app_id)
    key = {"app_id": app_id, "version": version}
    async with access.db.write() as conn:
        await _require_unsigned(conn, app_id)
        await one(conn, packages.select().filter_by(**key), f"package {version}")
        if name := await conn.scalar(sa.select(channels.c.name).filter_by(**key)):
            raise ConflictError(f"the channel {name} has {version}", "give it another version")
        ended = (model.RolloutState.CANCELLED, model.RolloutState.SUPERSEDED)
        using = sa.select(rollouts.c.id).filter_by(**key).where(rollouts.c.state.not_in(ended))
        current = sa.select(groups.c.id).where(groups.c.rollout_id.in_(using))
        if name := await conn.scalar(current):
            raise ConflictError(f"the group {name} rolls out {version}", "cancel its rollout")
        await conn.execute(packages.delete().filter_by(**key))
        await catalog.changed(conn, app_id)
        await access.record(conn, "package.deleted", version, app_id)


def _package(row: sa.Row[Any]) -> Package:
    # A signed package's path differs by channel, and names one that the caller may not see.
    return Package.model_validate(row._asdict() | {"url": "" if row.offers else row.url + row.name})


@router.get("/apps/{app_id}/channels")
async def list_channels(access: Authenticated, app_id: AppId) -> Items[Channel]:
    """List the channels. A group's token sees the channel that the group follows."""
    async with access.db.read() as conn:
        return items(await _channels(access, conn, app_id))


@router.post("/apps/{app_id}/channels", status_code=201)
async def create_channel(access: Authenticated, app_id: AppId, new: NewChannel) -> Channel:
    """Create a channel."""
    access.caller.require(Role.ADMIN, app_id)
    async with access.db.write() as conn:
        signed = (await require_app(conn, app_id, lock=True)).signed
        values = new.model_dump() | {"app_id": app_id}
        if signed:
            values["source"] = await _source(conn, app_id, new)
        elif new.source:
            raise InvalidError("only a channel of the signed application has a source")
        await routing.add(conn, channels, values, f"channel {new.name}")
        return await _channel_changed(access, conn, app_id, new.name, "channel.created", new)


@router.patch("/apps/{app_id}/channels/{name}")
async def update_channel(
    access: Authenticated, app_id: AppId, name: str, new: ChannelChanges
) -> Channel:
    """Change the fields that are given. Groups that follow the channel roll out its version."""
    access.caller.require(Role.ADMIN, app_id)
    key = {"app_id": app_id, "name": name}
    async with access.db.write() as conn:
        await require_app(conn, app_id, lock=True)
        await one(conn, channels.select().filter_by(**key), f"channel {name}")
        if values := new.model_dump(exclude_unset=True):
            await conn.execute(channels.update().filter_by(**key).values(values))
        return await _channel_changed(access, conn, app_id, name, "channel.updated", new)


@router.delete("/apps/{app_id}/channels/{name}", status_code=204)
async def delete_channel(access: Authenticated, app_id: AppId, name: str) -> None:
    """Delete a channel that no group follows."""
    access.caller.require(Role.ADMIN, app_id)
    key = {"app_id": app_id, "name": name}
    async with access.db.write() as conn:
        await require_app(conn, app_id, lock=True)
        await one(conn, channels.select().filter_by(**key), f"channel {name}")
        if group := await conn.scalar(
            sa.select(groups.c.id).filter_by(app_id=app_id, channel=name)
        ):
            raise ConflictError(f"the group {group} follows {name}", "give it another channel")
        await conn.execute(channels.delete().filter_by(**key))
        await catalog.changed(conn, app_id)
        await access.record(conn, "channel.deleted", name, app_id)


async def _source(conn: AsyncConnection, app_id: str, new: NewChannel) -> str:
    """Return the source of a new channel. Raises InvalidError.

    If none is given, it is the repository's channel of the same name. Failing that, it is the only
    one that offers the given version, or the only one at all.
    """
    known = await catalog.load(conn, app_id)
    names = {name for package in known.packages.values() for name in package.offers}
    names |= {channel.source for channel in known.channels.values()}
    if (new.source or new.name) in names:
        return new.source or new.name
    package = known.packages.get(new.version or "")
    choices = set(package.offers) if package else names
    if not new.source and len(choices) == 1:
        return choices.pop()
    raise InvalidError(
        f"the channel {new.name} needs one of the repository's channels as its source",
        f"set the source to one of: {', '.join(sorted(choices))}",
    )


async def _channel_changed(
    access: Access, conn: AsyncConnection, app_id: str, name: str, action: str, new: ChannelChanges
) -> Channel:
    await catalog.changed(conn, app_id)
    known = await catalog.load(conn, app_id)
    if new.version is not None:
        known.require(name, new.version)
    elif not known.application.signed and known.channels[name].version is None:
        raise InvalidError(f"the channel {name} needs a version", "choose one of the packages")
    await access.record(conn, action, name, app_id, **new.model_dump(exclude_unset=True))
    visible = await _channels(access, conn, app_id)
    return next(channel for channel in visible if channel.name == name)


async def _channels(access: Access, conn: AsyncConnection, app_id: str) -> list[Channel]:
    visible_groups = await access.scoped(conn, groups, app_id, None)
    followed: set[str] = set(await conn.scalars(sa.select(groups.c.channel).where(visible_groups)))
    known = await catalog.load(conn, app_id)
    return [
        Channel.model_validate(
            rows.dump(channel)
            | {"version": known.head(name), "pinned": channel.version is not None}
        )
        for name, channel in sorted(known.channels.items())
        if name in followed or access.caller.has(Role.VIEWER, app_id)
    ]
