"""The commands `app` and `channel`."""

from __future__ import annotations

from services.lib.cli.commands import Command
from services.lib.cli.flags import Flag
from services.lib.cli.values import boolean
from services.update_server.ctl.call import APP, Call, Columns
from services.update_server.ctl.flags import CLEAR

_APP_COLUMNS: Columns = {"Id": "id", "Label": "label", "Description": "description"}
_CHANNEL_COLUMNS: Columns = {
    "Label": "name",
    "Version": "version",
    "Publish": "publish",
    "Upstream": "source",
}

_THE_APP = Flag("app-id", "Application ID", required=True)
_APP_FIELDS = (Flag("label", "Short name"), Flag("description", "Description"))
_APP_CHANGES = (
    *_APP_FIELDS,
    Flag("open-access", "Give out files and reboot locks without a machine credential", boolean),
)
_CHANNEL = Flag("channel", "Channel name", required=True)
_CHANNEL_FIELDS = (
    Flag(
        "version",
        "A package's version, or latest to follow the signed repository",
        lambda text: CLEAR if text == "latest" else text,
    ),
    Flag("publish", "Mark the channel as published, or with =false as not published", boolean),
)
_SOURCE = Flag("source", "The repository's channel that must have signed the channel's versions")


def _list_apps(call: Call) -> None:
    call.table(_APP_COLUMNS, call.items("apps"))


def _create_app(call: Call) -> None:
    new = {"id": call["app-id"], **call.given(_APP_FIELDS)}
    call.table(_APP_COLUMNS, call.client.send("POST", "apps", new))


def _update_app(call: Call) -> None:
    call.table(_APP_COLUMNS, call.client.send("PATCH", call.in_app(), call.changes(_APP_CHANGES)))


def _delete_app(call: Call) -> None:
    app = call.client.get(call.in_app())
    call.client.send("DELETE", call.in_app())
    call.table(_APP_COLUMNS, app)


def _list_channels(call: Call) -> None:
    call.table(_CHANNEL_COLUMNS, call.items(call.in_app("channels")))


def _create_channel(call: Call) -> None:
    new = {"name": call["channel"], **call.given((*_CHANNEL_FIELDS, _SOURCE))}
    call.table(_CHANNEL_COLUMNS, call.client.send("POST", call.in_app("channels"), new))


def _update_channel(call: Call) -> None:
    route = call.in_app("channels", call["channel"])
    call.table(_CHANNEL_COLUMNS, call.client.send("PATCH", route, call.changes(_CHANNEL_FIELDS)))


def _delete_channel(call: Call) -> None:
    name = call["channel"]
    app = call["app-id"]
    call.client.send("DELETE", call.in_app("channels", name))
    call.report({"app_id": app, "name": name}, f"deleted channel: {name}, for application: {app}")


COMMANDS = (
    Command("app", "", "Manage applications."),
    Command("app list", "", "List the applications.", _list_apps),
    Command(
        "app create",
        "",
        "Create an application.",
        _create_app,
        (Flag("app-id", "Application ID (default: a random UUID)"), *_APP_FIELDS),
    ),
    Command("app update", "", "Change an application.", _update_app, (_THE_APP, *_APP_CHANGES)),
    Command(
        "app delete", "", "Delete an application and all that it has.", _delete_app, (_THE_APP,)
    ),
    Command("channel", "", "Manage channels, which name the versions that groups follow."),
    Command("channel list", "", "List an application's channels.", _list_channels, (APP,)),
    Command(
        "channel create",
        "",
        "Create a channel.",
        _create_channel,
        (APP, _CHANNEL, *_CHANNEL_FIELDS, _SOURCE),
    ),
    Command(
        "channel update",
        "",
        "Change a channel. Its groups roll out the new version.",
        _update_channel,
        (APP, _CHANNEL, *_CHANNEL_FIELDS),
    ),
    Command("channel delete", "", "Delete an unused channel.", _delete_channel, (APP, _CHANNEL)),
)
