"""Convert Omaha messages to and from XML.

Omaha is the protocol by which a machine asks a server for updates, and reports their progress.

Unknown elements and attributes are ignored. Parsed text is cut to a fixed length and has no control
characters, and parsed numbers fit into the column types of a database.
"""

from __future__ import annotations

import functools
import re
from collections.abc import Mapping
from xml.etree import ElementTree
from xml.parsers import expat

from services.lib.errors import StrakeError
from services.lib.omaha.events import ERROR_CODE_MASK, Event
from services.lib.omaha.messages import (
    Action,
    AppRequest,
    AppResponse,
    Package,
    Reason,
    Request,
    Response,
    UpdateCheck,
)
from services.lib.text.controls import blank_controls

CONTENT_TYPE = "text/xml; charset=utf-8"
MAX_BODY_BYTES = 64 * 1024
MAX_APPS = 32
MAX_EVENTS = 64
"""The most events that a request may have for one application."""
MAX_NAME = 255
MAX_SENTENCE = 1000

_PROTOCOL = "3.0"
_DECLARATION = '<?xml version="1.0" encoding="UTF-8"?>\n'
_NUMBER = re.compile(r"-?\d{1,18}", re.ASCII)
_MAX_SMALL = (1 << 15) - 1
_MAX_INT = (1 << 31) - 1


class ProtocolError(StrakeError):
    """A message is not valid Omaha 3.0."""


def parse_request(body: bytes) -> Request:
    """Parse a request. Raises ProtocolError."""
    root = _document(body, "request")
    apps = root.findall("app")
    if len(apps) > MAX_APPS:
        raise ProtocolError(f"the request has more than {MAX_APPS} applications")
    system = root.find("os")
    return Request(
        tuple(_app_request(app, root) for app in apps),
        on_demand=root.get("installsource") == "ondemandupdate",
        updater=_text(root, "updaterversion") or _text(root, "version"),
        platform="" if system is None else _text(system, "platform"),
        arch="" if system is None else _text(system, "arch"),
    )


def _app_request(app: ElementTree.Element, root: ElementTree.Element) -> AppRequest:
    events = app.findall("event")
    check = app.find("updatecheck")
    if len(events) > MAX_EVENTS:
        raise ProtocolError(f"the request has more than {MAX_EVENTS} events for one application")
    return AppRequest(
        app_id=_text(app, "appid"),
        version=_text(app, "version"),
        track=_text(app, "track"),
        machine_id=_text(app, "machineid") or _text(root, "userid"),
        boot_id=_text(app, "bootid"),
        alias=_text(app, "machinealias"),
        board=_text(app, "board"),
        oem=_text(app, "oem"),
        ping=app.find("ping") is not None,
        update_check=check is not None,
        events=tuple(map(_event, events)),
        zone=_text(app, "zone"),
        channel=_text(app, "channel"),
        staged_version=_text(app, "stagedversion"),
        pinned_version=_text(app, "pinnedversion"),
        failed_versions=tuple(_text(app, "failedversions", MAX_SENTENCE).split()),
        wait_reason=_text(app, "waitreason", MAX_SENTENCE),
        dry_run=check is not None and _flag(check, "dryrun"),
    )


def _event(event: ElementTree.Element) -> Event:
    if not (event.get("eventtype") and event.get("eventresult")):
        raise ProtocolError("an event needs the attributes eventtype and eventresult")
    return Event(
        type=_count(event, "eventtype", _MAX_SMALL),
        result=_count(event, "eventresult", _MAX_SMALL),
        error_code=_number(event, "errorcode") & ERROR_CODE_MASK,
        previous_version=_text(event, "previousversion"),
        next_version=_text(event, "nextversion"),
        message=_text(event, "message", MAX_SENTENCE),
        id=_text(event, "eventid"),
    )


def render_request(request: Request) -> bytes:
    """Return the XML of a request."""
    attributes = {
        "protocol": _PROTOCOL,
        "version": request.updater,
        "updaterversion": request.updater,
        "installsource": "ondemandupdate" if request.on_demand else "scheduler",
        "ismachine": "1",
    }
    system = _tag("os", {"platform": request.platform, "arch": request.arch})
    apps = map(_render_app_request, request.apps)
    return (_DECLARATION + _tag("request", attributes, system, *apps)).encode()


def _render_app_request(app: AppRequest) -> str:
    attributes = {
        "appid": app.app_id,
        "version": app.version,
        "track": app.track,
        "machineid": app.machine_id,
        "bootid": app.boot_id,
        "machinealias": app.alias,
        "board": app.board,
        "oem": app.oem,
        "zone": app.zone,
        "channel": app.channel,
        "stagedversion": app.staged_version,
        "pinnedversion": app.pinned_version,
        "failedversions": " ".join(app.failed_versions),
        "waitreason": app.wait_reason[:MAX_SENTENCE],
    }
    ping = '<ping active="1"/>' if app.ping else ""
    check = _tag("updatecheck", {"dryrun": app.dry_run}) if app.update_check else ""
    return _tag("app", attributes, ping, check, *map(_render_event, app.events))


def _render_event(event: Event) -> str:
    # The type and the result are passed as text, because `_tag` would leave out the number 0.
    attributes: dict[str, str | int] = {
        "eventtype": str(event.type),
        "eventresult": str(event.result),
        "errorcode": event.error_code,
        "previousversion": event.previous_version,
        "nextversion": event.next_version,
        "message": event.message[:MAX_SENTENCE],
        "eventid": event.id,
    }
    return _tag("event", attributes)


def parse_response(body: bytes) -> Response:
    """Parse a response. Raises ProtocolError."""
    root = _document(body, "response")
    day = root.find("daystart")
    apps = tuple(
        AppResponse(
            app_id=_text(app, "appid"),
            status=_text(app, "status") or "ok",
            ping=app.find("ping") is not None,
            events=len(app.findall("event")),
            update_check=_update_check(app.find("updatecheck")),
        )
        for app in root.findall("app")
    )
    elapsed = 0 if day is None else _count(day, "elapsed_seconds", _MAX_INT)
    return Response(apps, elapsed, _text(root, "server"))


def _update_check(check: ElementTree.Element | None) -> UpdateCheck | None:
    if check is None:
        return None
    status = _text(check, "status")
    manifest = check.find("manifest")
    version = _text(manifest, "version") if status == "ok" and manifest is not None else ""
    if not status or (status == "ok" and not version):
        raise ProtocolError("the answer to the update check has no status or no version")
    code = _text(check, "reason")
    text = _text(check, "reasontext", MAX_SENTENCE)
    action = check.find("manifest/actions/action[@event='postinstall']")
    return UpdateCheck(
        version=version,
        urls=tuple(_text(url, "codebase", MAX_BODY_BYTES) for url in check.findall("urls/url")),
        packages=tuple(map(_package, check.findall("manifest/packages/package"))),
        action=None if action is None else _action(action),
        error="" if status in ("ok", "noupdate") else status,
        poll_interval_s=_count(check, "PollInterval", _MAX_INT),
        reason=Reason(code, text or code) if code or text else None,
        hold_reboot=_flag(check, "holdreboot"),
        downgrade=_flag(check, "downgrade"),
        order=_text(check, "order"),
    )


def _package(package: ElementTree.Element) -> Package:
    name = _text(package, "name")
    size = max(_number(package, "size"), 0)
    return Package(name, size, _text(package, "hash"), _text(package, "hash_sha256"))


def _action(action: ElementTree.Element) -> Action:
    signature = _text(action, "MetadataSignatureRsa", MAX_BODY_BYTES)
    return Action(_text(action, "sha256"), signature, _text(action, "MetadataSize"))


def render_response(response: Response) -> bytes:
    """Return the XML of a response."""
    day = f'<daystart elapsed_seconds="{response.elapsed_seconds}"/>'
    apps = (
        _tag(
            "app",
            {"appid": app.app_id, "status": app.status},
            '<ping status="ok"/>' if app.ping else "",
            _render_update_check(app.update_check) if app.update_check else "",
            '<event status="ok"/>' * app.events,
        )
        for app in response.apps
    )
    attributes = {"protocol": _PROTOCOL, "server": response.server}
    return (_DECLARATION + _tag("response", attributes, day, *apps)).encode()


@functools.lru_cache(maxsize=128)  # Most machines of a group get the same answer.
def _render_update_check(check: UpdateCheck) -> str:
    attributes: dict[str, str | int] = {
        "status": check.status,
        "PollInterval": check.poll_interval_s,
        "reason": check.reason.code if check.reason else "",
        "reasontext": check.reason.text if check.reason else "",
        "holdreboot": check.hold_reboot,
        "downgrade": check.downgrade,
        "order": check.order,
    }
    if check.status != "ok":
        return _tag("updatecheck", attributes)
    urls = _tag("urls", {}, *(_tag("url", {"codebase": url}) for url in check.urls))
    packages = _tag("packages", {}, *map(_render_package, check.packages))
    actions = _tag("actions", {}, _render_action(check.action or Action()))
    manifest = _tag("manifest", {"version": check.version}, packages, actions)
    return _tag("updatecheck", attributes, urls, manifest)


def _render_package(package: Package) -> str:
    hashes = {"hash": package.sha1, "hash_sha256": package.sha256}
    size = str(package.size)
    return _tag("package", {"name": package.name, **hashes, "size": size, "required": "true"})


def _render_action(action: Action) -> str:
    attributes = {
        "event": "postinstall",
        "sha256": action.sha256,
        "needsadmin": "false",
        "IsDeltaPayload": "false",
        "DisablePayloadBackoff": "true",
        "MetadataSignatureRsa": action.metadata_signature,
        "MetadataSize": action.metadata_size,
    }
    return _tag("action", attributes)


def _document(body: bytes, name: str) -> ElementTree.Element:
    if len(body) > MAX_BODY_BYTES:
        raise ProtocolError(f"the {name} is larger than {MAX_BODY_BYTES // 1024} KiB")
    builder = ElementTree.TreeBuilder()
    parser = expat.ParserCreate()
    parser.StartElementHandler = builder.start
    parser.EndElementHandler = builder.end
    parser.StartDoctypeDeclHandler = _refuse_doctype
    try:
        parser.Parse(body.lstrip(), True)  # True marks the end of the document.
    except (expat.ExpatError, ValueError, LookupError) as error:  # the last two: its encoding
        raise ProtocolError(f"the {name} is not well-formed XML: {error}") from error
    root = builder.close()
    if root.tag != name:
        raise ProtocolError(f"the document is not an Omaha {name}")
    if root.get("protocol") != _PROTOCOL:
        raise ProtocolError(f"the {name} does not use Omaha protocol {_PROTOCOL}")
    return root


def _refuse_doctype(*_: object) -> None:
    raise ProtocolError("a DOCTYPE is not allowed")


def _text(element: ElementTree.Element, name: str, limit: int = MAX_NAME) -> str:
    value = element.get(name)
    return blank_controls(value[:limit]).strip() if value else ""


def _flag(element: ElementTree.Element, name: str) -> bool:
    return element.get(name, "").lower() in ("true", "1")


def _number(element: ElementTree.Element, name: str) -> int:
    text = element.get(name, "").strip() or "0"
    if not _NUMBER.fullmatch(text):
        raise ProtocolError(f"the attribute {name} of <{element.tag}> is not a number")
    return int(text)


def _count(element: ElementTree.Element, name: str, limit: int) -> int:
    return min(max(_number(element, name), 0), limit)


def _tag(name: str, attributes: Mapping[str, str | int], *children: str) -> str:
    """Return an element. Attributes that are empty, zero or false are left out."""
    start = "".join([f' {key}="{_escaped(value)}"' for key, value in attributes.items() if value])
    content = "".join(children)
    return f"<{name}{start}>{content}</{name}>" if content else f"<{name}{start}/>"


def _escaped(value: str | int) -> str:
    if isinstance(value, str):
        text = blank_controls(value).replace("&", "&amp;").replace('"', "&quot;")
        return text.replace("<", "&lt;").replace(">", "&gt;")
    return "true" if value is True else str(int(value))
