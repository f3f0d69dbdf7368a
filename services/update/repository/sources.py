"""The machine's way to a repository: a web server, a registry or a directory."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

from services.lib import trust
from services.lib.errors import StrakeError
from services.lib.oci.endpoints import Places
from services.lib.text.redaction import without_login, without_secrets
from services.update.errors import UpdateError
from services.update.machine.status import WORK
from services.update.repository import media
from services.update.repository import origin as origins
from services.update.repository.origin import CONFIGURED, Acceptance, Origin
from services.update.settings import Settings
from services.update.settings.urls import local_directory

_EXPIRED_HINT = (
    "check the clock first; if it is right, the server, mirror or medium is out of date. To use it"
    " anyway, pass --accept-expired, or set MAX_METADATA_AGE in update.conf"
)


def source(
    settings: Settings, channel: str, origin: Origin = CONFIGURED, *, record: bool = True
) -> trust.Source:
    """Return the source for a channel, with the owner's rules for old metadata and rebuilders.

    Args:
        record: whether to note for `strakectl status` if expired metadata is accepted.

    Raises:
        StrakeError: the settings name no valid repository.
    """
    location = origin.location or settings.repository_url(channel)
    allowed_by = "--accept-expired" if origin.accept_expired else "MAX_METADATA_AGE"
    report = partial(_record, origins.EXPIRED, location, allowed_by) if record else None
    expiry = trust.Expiry(settings.max_metadata_age, origin.accept_expired, report, _EXPIRED_HINT)
    if origin.opener or local_directory(location):
        repository = _in_directory(local_directory(location) or location, origin.opener)
    elif trust.is_url(location):
        # The login in update.conf is for SERVER, and not for a place that a command names.
        with_login = (
            replace(settings, user="") if _is_elsewhere(settings, channel, location) else settings
        )
        with_login = _with_token(with_login, channel, location)
        registry_places = Places(auth_file=settings.values.get("REGISTRY_AUTH_FILE", ""))
        repository = trust.Source.at(location, fetcher(with_login), registry_places)
    else:
        raise UpdateError(
            f"{without_secrets(location)} is not the URL of a repository",
            "use https://…, oci://…, or the path of a directory",
        )
    return with_demand(replace(repository, expiry=expiry), settings)


def _with_token(settings: Settings, channel: str, location: str) -> Settings:
    """Use the machine's credential as the login, if the update server serves the repository."""
    token = settings.token_for(location, channel)
    if token and not settings.user:
        return replace(settings, user="machine", password=token)
    return settings


def with_demand(repository: trust.Source, settings: Settings, work: Path = WORK) -> trust.Source:
    """Return a source that carries the owner's policy for rebuilders.

    Rebuilders sign statements that they have reproduced a release. Those are kept below `work`.
    """
    return replace(
        repository,
        rebuilder_policy=settings.rebuilder_policy,
        kept_statements=work / "reproductions",
    )


def fetcher(settings: Settings) -> trust.HttpFetcher:
    """Return an HTTP fetcher that uses the configured credentials, proxies and rate limit."""
    login = (settings.user, settings.password) if settings.user else None
    return trust.HttpFetcher(login=login, proxies=settings.proxies, rate_limit=settings.rate_limit)


def _in_directory(directory: str, opener: str) -> trust.Source:
    open_file = partial(media.open_through, opener) if opener else None
    files = trust.DirectoryFetcher(Path(directory), open_file)
    repository = trust.Source.at(directory, files)
    if not repository.is_export and not files.has("metadata/timestamp.json"):
        raise UpdateError(
            f"{directory} holds no releases, or cannot be read",
            "mount the medium, and name the directory that has the file oci-layout, or metadata/",
        )
    return repository


def _is_elsewhere(settings: Settings, channel: str, location: str) -> bool:
    """Return whether a location is on another host than every server in the settings."""
    servers: tuple[str, ...] = (settings.server, settings.servers.get(channel, ""))
    with suppress(StrakeError):
        servers += (settings.repository_url(channel),)
    return _host(location) not in map(_host, servers)


def _host(url: str) -> list[str]:
    """Return the scheme and the host of a URL, as in ["https:", "", "example.com"]."""
    return without_login(url.partition("?")[0]).lower().split("/")[:3]


def _record(path: Path, location: str, allowed_by: str, freshness: trust.Freshness) -> None:
    if freshness.expired:
        Acceptance(location, allowed_by, freshness.expired).save(path)
    elif path.exists():
        path.unlink()
