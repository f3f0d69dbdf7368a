"""Translation from an Omaha request to a `Report`, and from its result to a response."""

from __future__ import annotations

import base64

from services.lib import omaha
from services.update_server.checks.transaction import Answer, Refusal
from services.update_server.model import Event, EventKind, Package, Reason, Report, normal_app_id
from services.update_server.policy.catalog import is_newer

DEFAULT_GROUP = "default"
"""The group of a client that sends no track."""

_KINDS = {
    omaha.EventKind.DOWNLOADING: EventKind.DOWNLOAD_STARTED,
    omaha.EventKind.DOWNLOADED: EventKind.DOWNLOAD_FINISHED,
    omaha.EventKind.INSTALLED: EventKind.INSTALLED,
    omaha.EventKind.HELD: EventKind.DEFERRED,
    omaha.EventKind.COMPLETE: EventKind.REBOOTED,
    omaha.EventKind.DEFERRED: EventKind.DECLINED,
    omaha.EventKind.ERROR: EventKind.FAILED,
    omaha.EventKind.ROLLED_BACK: EventKind.ROLLED_BACK,
    omaha.EventKind.OTHER: EventKind.OTHER,
}


def to_report(app: omaha.AppRequest, address: str, architecture: str = "") -> Report:
    """Return what a request says about one application."""
    return Report(
        normal_app_id(app.app_id),
        omaha.normalize_id(app.track) or DEFAULT_GROUP,
        omaha.normalize_id(app.machine_id),
        app.version,
        check=app.update_check,
        events=tuple(map(_event, app.events)),
        alias=app.alias,
        address=address,
        oem=app.oem,
        board=app.board,
        zone=app.zone,
        staged=app.staged_version,
        pin=app.pinned_version,
        channel=app.channel,
        failed=app.failed_versions,
        wait_reason=app.wait_reason,
        dry_run=app.dry_run,
        boot_id=app.boot_id,
        architecture=architecture,
    )


def to_response(
    app: omaha.AppRequest, result: Answer | Refusal, repository_url: str
) -> omaha.AppResponse:
    """Return the response for one application. Only events that were stored are acknowledged."""
    if isinstance(result, Answer):
        return omaha.AppResponse.to(app, _update_check(app, result, repository_url))
    if result is Refusal.UNKNOWN_APPLICATION:
        return omaha.AppResponse(app.app_id, omaha.AppStatus.UNKNOWN_APPLICATION)
    if result is Refusal.UNKNOWN_GROUP:
        group = app.track or DEFAULT_GROUP
        reason = omaha.Reason(Reason.UNKNOWN_GROUP, f"the update server has no group {group}")
    else:
        reason = omaha.Reason(Reason.NO_MACHINE_ID, "the request has no machineid")
    check = omaha.UpdateCheck(reason=reason) if app.update_check else None
    return omaha.AppResponse(app.app_id, ping=app.ping, update_check=check)


def _event(event: omaha.Event) -> Event:
    kind = _KINDS[event.kind]
    failure = kind in (EventKind.FAILED, EventKind.ROLLED_BACK)
    return Event(
        kind,
        target=event.next_version,
        event_type=event.type,
        event_result=event.result,
        error_code=event.error_code if failure else (event.error_code or None),
        detail=event.message,
        event_id=event.id,
    )


def _update_check(
    app: omaha.AppRequest, answer: Answer, repository_url: str
) -> omaha.UpdateCheck | None:
    decision = answer.decision
    if decision is None:
        return None
    package = decision.package
    wait = decision.wait
    reason = omaha.Reason(wait.reason, wait.text) if wait else None
    # A package that comes with a wait means: install it, but do not reboot yet (`hold_reboot`). If
    # the machine has it staged already, it is offered only to a client that names its staged
    # version. Any other client would take the offer as permission to reboot.
    if package is None or (wait and decision.staged and not app.staged_version):
        return omaha.UpdateCheck(poll_interval_s=answer.interval, reason=reason)
    metadata_size = str(package.metadata_size or "")
    file = omaha.Package(package.name, package.size, package.sha1, _hex_sha256(package))
    # Only a package from the signed repository has `offers`. Its URL is relative to the repository.
    is_signed = bool(package.offers)
    url = f"{repository_url}/{package.url}" if is_signed else package.url
    return omaha.UpdateCheck(
        package.version,
        (url,),
        () if is_signed and not package.name else (file,),
        omaha.Action(package.sha256, package.metadata_signature, metadata_size),
        poll_interval_s=answer.interval,
        reason=reason,
        hold_reboot=wait is not None,
        downgrade=is_newer(app.version, package.version),
        order=decision.order,
    )


def _hex_sha256(package: Package) -> str:
    return base64.b64decode(package.sha256).hex()
