"""Send an Omaha request to the update server, through the same proxies as downloads."""

from __future__ import annotations

from http import HTTPStatus
from urllib.parse import urlsplit

from services.lib import omaha
from services.lib.http import proxies
from services.lib.http.client import Client, refusal
from services.lib.http.download import Downloader
from services.lib.http.errors import HttpError, StatusError
from services.lib.http.pacing import MinimumRate
from services.lib.text.controls import excerpt
from services.lib.text.redaction import without_secrets
from services.update.errors import UpdateServerError
from services.update.settings import Settings, SettingsError, update_conf, urls
from services.update.settings.errors import UPDATE_CONF

_TIMEOUT_S = 20.0
_WAITS = "the machine waits, and tries again"


def exchange(settings: Settings, url: str, request: omaha.Request) -> omaha.AppResponse:
    """Send a request about one application, and return the server's answer for it.

    Raises:
        UpdateServerError: the server cannot be reached, or did not accept the request.
        SettingsError: `url` is invalid.
    """
    if not urls.is_http_url(url):
        raise SettingsError("UPDATE_SERVER is not a valid URL", "use https://HOST/v1/update/")
    server = f"the update server {without_secrets(url)}"
    try:
        body = _post(settings, url, omaha.render_request(request))
    except StatusError as error:
        raise UpdateServerError(
            f"the update server refused the request: {error}", _hint(error), error.retry_after_s
        ) from error
    except HttpError as error:
        raise UpdateServerError(f"{server} is unreachable: {error.reason}", error.hint) from error
    try:
        apps = omaha.parse_response(body).apps
    except omaha.ProtocolError as error:
        hint = "check the URL; a proxy or a login page may be in the way"
        raise UpdateServerError(f"{server}: {error.message}", hint) from error
    answer = next((app for app in apps if omaha.normalize_id(app.app_id) == omaha.OS_APP_ID), None)
    if answer is None:
        raise UpdateServerError(f"{server} said nothing about the OS", _WAITS)
    _require_accepted(answer, server)
    if request.apps[0].update_check and answer.update_check is None:
        raise UpdateServerError(f"{server} did not answer the update check", _WAITS)
    return answer


def _require_accepted(answer: omaha.AppResponse, server: str) -> None:
    check = answer.update_check or omaha.UpdateCheck()
    problem = check.error if answer.status == omaha.AppStatus.OK else answer.status
    if problem:
        detail = f": {check.reason.text}" if check.reason else ""
        raise UpdateServerError(f"{server} answered {problem}{detail}", _WAITS)


def _post(settings: Settings, url: str, body: bytes) -> bytes:
    headers = {"Content-Type": omaha.CONTENT_TYPE}
    if token := settings.values.get(update_conf.TOKEN):
        headers["Authorization"] = f"Bearer {token}"
    client = Client(
        _TIMEOUT_S,
        agent="update-engine",
        login=_repository_login(settings, url),
        proxies={**settings.proxies, **proxies.environment()},
        redirects=False,
    )
    progress = Downloader(MinimumRate(_TIMEOUT_S)).progress(without_secrets(url))
    with client.open(url, headers=headers, body=body, progress=progress) as response:
        if response.status != HTTPStatus.OK:
            raise refusal(response)
        return response.read_all(omaha.MAX_BODY_BYTES)


def _repository_login(settings: Settings, url: str) -> tuple[str, str] | None:
    """Return the repository's login, unless the update server is on another host."""
    servers = [settings.server] if settings.server else settings.servers.values()
    origins = {_origin(server) for server in servers if urls.is_http_url(server)}
    login = settings.user, settings.password
    return login if any(login) and _origin(url) in origins else None


def _origin(url: str) -> tuple[str, str]:
    parts = urlsplit(url)
    return parts.scheme, parts.netloc


def _hint(error: StatusError) -> str:
    if error.status in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN):
        return f"set {update_conf.TOKEN} in {UPDATE_CONF} to the group's machine credential"
    if location := error.headers.get("Location"):
        return f"redirects are not followed; this one leads to {excerpt(location)}"
    if error.status == HTTPStatus.TOO_MANY_REQUESTS or error.status >= 500:
        return _WAITS
    return "check that the URL is that of an update server, and ends in /v1/update/"
