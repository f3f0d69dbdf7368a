"""The machine's way to a repository: a web server, a registry or a directory."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from pathlib import Path

from services.lib import trust
from services.update.agent import origin as origins
from services.update.agent.origin import CONFIGURED, Acceptance, Origin
from services.update.agent.settings import Settings

_EXPIRED_HINT = (
    "check the clock first; if it is right, the server, mirror or medium is out of date. To use it"
    " anyway, pass --accept-expired to strakectl update, or set MAX_METADATA_AGE in update.conf"
)


def source(
    settings: Settings, channel: str, origin: Origin = CONFIGURED, *, record: bool = True
) -> trust.Source:
    """Return the source for a channel, with the owner's rule for old metadata.

    Args:
        record: whether to note for `strakectl status` if expired metadata is accepted.

    Raises:
        StrakeError: the settings name no valid repository.
    """
    location = origin.location or settings.repository_url(channel)
    allowed_by = "--accept-expired" if origin.accept_expired else "MAX_METADATA_AGE"
    report = partial(_record, origins.EXPIRED, location, allowed_by) if record else None
    expiry = trust.Expiry(settings.max_metadata_age, origin.accept_expired, report, _EXPIRED_HINT)
    return replace(trust.Source.at(location, fetcher(settings)), expiry=expiry)


def fetcher(settings: Settings) -> trust.HttpFetcher:
    """Return an HTTP fetcher that uses the configured credentials, proxies and rate limit."""
    login = (settings.user, settings.password) if settings.user else None
    return trust.HttpFetcher(login=login, proxies=settings.proxies, rate_limit=settings.rate_limit)


def _record(path: Path, location: str, allowed_by: str, freshness: trust.Freshness) -> None:
    if freshness.expired:
        Acceptance(location, allowed_by, freshness.expired).save(path)
    elif path.exists():
        path.unlink()
