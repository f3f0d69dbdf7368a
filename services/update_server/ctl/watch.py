"""The command `watch`: an Omaha client that runs a program for each new version.

Omaha is the protocol in which machines ask the update server for updates, and report the results.
"""

from __future__ import annotations

import os
import subprocess
import time
import uuid
from dataclasses import replace

from services.lib import omaha
from services.lib.errors import StrakeError
from services.lib.omaha import AppRequest, Event, EventKind, UpdateCheck
from services.update_server.ctl.call import Call, note
from services.update_server.ctl.client import ApiError


def watch(call: Call) -> None:
    """Check until the process is interrupted. Only the first check has to succeed."""
    app_id = omaha.OS_APP_ID if call["app-id"] == "os" else call["app-id"]
    client_id = call["client-id"] or str(uuid.uuid4())
    app = AppRequest(app_id, call["version"], call["group-id"], client_id)
    check = _send(call, replace(app, update_check=True))
    if check.reason and check.reason.code == "unknown-group":
        raise ApiError(check.reason.text)
    while True:
        try:
            if check.version not in ("", app.version) and not check.hold_reboot:
                app, event = _install(call, app, check)
                _send(call, replace(app, events=(event,)))
        except ApiError as error:
            note(error.message)
        time.sleep(max(call["interval"], 0.1))
        try:
            check = _send(call, replace(app, update_check=True))
        except ApiError as error:
            check = UpdateCheck()
            note(error.message)


def _install(call: Call, app: AppRequest, check: UpdateCheck) -> tuple[AppRequest, Event]:
    """Run the program, and return the new state and the event that reports the result."""
    variables = {"VERSION": check.version, "OLD_VERSION": app.version, "APP_ID": call["app-id"]}
    if check.urls and check.packages:
        variables["URL"] = f"{check.urls[0].rstrip('/')}/{check.packages[0].name}"
    environment = os.environ | {
        f"UPDATE_SERVICE_{name}": value for name, value in variables.items()
    }
    program = call.arguments[0]
    try:
        status = subprocess.run(call.arguments, env=environment, check=False).returncode
    except OSError as error:
        raise StrakeError(f"cannot run {program}: {error.strerror}") from None
    if status:
        message = f"{program} exited with status {status}"
        note(message)
        return app, Event.of(EventKind.ERROR, check.version, error_code=1, message=message)
    done = Event.of(EventKind.COMPLETE, check.version, previous_version=app.version)
    return replace(app, version=check.version), done


def _send(call: Call, app: AppRequest) -> UpdateCheck:
    headers = {"Content-Type": omaha.CONTENT_TYPE}
    if call["machine-token"]:
        headers["Authorization"] = f"Bearer {call['machine-token']}"
    body = omaha.render_request(omaha.Request((app,)))
    url = f"{call.client.url}{omaha.UPDATE_PATH}/"
    with call.client.open("POST", url, headers, body) as response:
        data = response.read_all(omaha.MAX_BODY_BYTES)
    try:
        (answer,) = omaha.parse_response(data).apps
    except (omaha.ProtocolError, ValueError):
        raise ApiError(f"{call.client.url} did not answer in the Omaha protocol") from None
    if answer.status != omaha.AppStatus.OK:
        raise ApiError(f"the server refused the application {app.app_id}: {answer.status}")
    return answer.update_check or UpdateCheck()
