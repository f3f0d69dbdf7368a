"""`rpm-ostree` and `atomic host`: their commands, mapped to the update agent.

A *deployment* is the release in a slot, its *checksum* is the slot's dm-verity root hash, and its
*origin* is the channel.
"""

from __future__ import annotations

import argparse
import json
import os
import re
import sys
from collections.abc import Callable, Sequence
from typing import Any

from services.lib.cli.exits import report_errors
from services.lib.errors import StrakeError
from services.lib.release import architectures
from services.lib.systemd import systemctl
from services.update.agent.interface import MANAGER
from services.update.ctl import call, deployments, diff, local, preview, progress, rollback
from services.update.ctl.local import Releases
from services.update.errors import NotOfferedError, UnsupportedError
from services.update.history import contents
from services.update.history.inventory import Place
from services.update.machine import status

UNCHANGED = 77
"""rpm-ostree's exit status for "nothing to do", and for a pending deployment."""

_LAYERING = (
    "there is no package layering",
    "use a container or a system extension; see `strakectl extension list`",
)
_UNSUPPORTED = {
    **dict.fromkeys(("install", "uninstall", "remove", "override", "apply-live"), _LAYERING),
    **dict.fromkeys(("usroverlay", "unlock"), ("/usr is read-only", _LAYERING[1])),
    **dict.fromkeys(
        ("kargs", "initramfs", "initramfs-etc"),
        ("the kernel and its arguments are signed as one file", "change them in your own build"),
    ),
}


def parser() -> argparse.ArgumentParser:
    """Build the argument parser."""
    result = argparse.ArgumentParser("rpm-ostree", allow_abbrev=False)
    commands = result.add_subparsers(metavar="COMMAND", required=True)

    def command(
        name: str, summary: str, action: Callable[[argparse.Namespace], int], *aliases: str
    ) -> argparse.ArgumentParser:
        added = commands.add_parser(name, aliases=aliases, help=summary, allow_abbrev=False)
        added.set_defaults(action=action, revision="", refspec="", preview=False, check=False)
        _flag(added, "print the result as JSON", "-j", "--json")
        return added

    status_command = command("status", "list the deployments", _status)
    _flag(status_command, "list only the booted deployment", "-b", "--booted")
    _flag(status_command, "list the kept releases too", "-v", "--verbose")
    _flag(status_command, "exit with 77 if a deployment is pending", "--pending-exit-77")
    upgrade = command("upgrade", "install the channel's newest release", _change, "update")
    _flag(upgrade, "only say whether there is an update; exit with 77 if not", "--check")
    deploy = command("deploy", "install a version", _change)
    deploy.add_argument("revision", metavar="VERSION|CHECKSUM")
    rebase = command("rebase", "follow another channel", _change)
    rebase.add_argument("refspec", nargs="?", default="", metavar="CHANNEL")
    rebase.add_argument("revision", nargs="?", default="", metavar="VERSION")
    rebase.add_argument("-b", "--branch", help="the channel")
    rollback_command = command("rollback", "boot the other deployment next", _rollback)
    _flag(rollback_command, "take /etc back too", "--etc")
    for subparser in (upgrade, deploy, rebase):
        _flag(
            subparser, "only show the package changes; exit with 77 if there are none", "--preview"
        )
        _flag(subparser, "exit with 77 if nothing changes", "--unchanged-exit-77")
        _flag(subparser, "has no effect: there is no driver such as Zincati", "--bypass-driver")
    upgrade.add_argument(
        "--upgrade-unchanged-exit-77",
        dest="unchanged_exit_77",
        action="store_true",
        help=argparse.SUPPRESS,
    )
    for subparser in (upgrade, deploy, rebase, rollback_command):
        _flag(subparser, "reboot afterwards", "-r", "--reboot")
    cleanup = command("cleanup", "cancel the pending deployment", _cancel)
    cleanup.add_argument("-p", "--pending", action="store_true", required=True)
    cleanup.set_defaults(reboot=False)
    database = commands.add_parser("db", help="compare the packages of two releases: db diff")
    compare = database.add_subparsers(metavar="diff", required=True).add_parser("diff")
    compare.set_defaults(action=_db_diff)
    compare.add_argument("old", nargs="?", metavar="FROM")
    compare.add_argument("new", nargs="?", metavar="TO")
    compare.add_argument("-F", "--format", choices=("block", "diff", "json"), default="block")
    compare.add_argument("--json", dest="format", action="store_const", const="json")
    return result


def channel_of(refspec: str) -> str:
    """Return the channel in a refspec such as `stable` or `os:os/x86_64/stable`.

    Raises:
        UnsupportedError: the refspec names a container image, or another architecture.
    """
    if re.match(r"ostree-|(docker|oci|registry)[:-]", refspec):
        raise UnsupportedError(
            f"{refspec} is a container image, and a machine cannot switch to one",
            "to get releases from a registry, set SERVER=oci://… in /etc/coreos/update.conf",
        )
    *folders, channel = re.split("[:/]", refspec)
    own = architectures.running()
    for folder in folders:
        architecture = architectures.find(folder)
        if architecture and architecture != own:
            raise UnsupportedError(
                f"{refspec} is for {architecture}, and this machine is {own}",
                f"name only the channel, {channel}",
            )
    return channel.lower()


def _flag(command: argparse.ArgumentParser, summary: str, *names: str) -> None:
    command.add_argument(*names, action="store_true", help=summary)


def _status(args: argparse.Namespace) -> int:
    releases = Releases.read()
    document = deployments.read(releases)
    if args.booted:
        document["deployments"] = [
            deployment for deployment in document["deployments"] if deployment["booted"]
        ]
    text = deployments.as_text(document, booted=args.booted, verbose=args.verbose)
    print(json.dumps(document, indent=2) if args.json else text)
    return UNCHANGED if args.pending_exit_77 and releases.at(Place.STAGED) else 0


def _change(args: argparse.Namespace) -> int:
    """Run `upgrade`, `deploy` or `rebase`."""
    before = Releases.read()
    channel, revision = _channel_and_revision(args)
    version = str(before.resolve(revision)) if revision else ""
    if args.check or args.preview:
        return _preview(args, version, channel)
    staged, why, size = progress.call_agent("Update", "ss", version, channel)
    pending = before.at(Place.STAGED)
    changed = staged != (str(pending.version) if pending else "")
    document = {"staged": staged or None, "why": why, "fetched": size, "changed": changed}
    lines = [why] if staged else [why, "No upgrade available."]
    if pin := status.load().pin:
        lines.append(f"The machine is pinned to {pin}. To follow the channel: sudo strakectl unpin")
    _finish(args, document, lines)
    return UNCHANGED if args.unchanged_exit_77 and not changed else 0


def _channel_and_revision(args: argparse.Namespace) -> tuple[str, str]:
    revision = args.revision
    channel = ""
    if "branch" in args:  # only `rebase` has this option
        if args.branch:  # the only positional argument is then the version
            revision = args.refspec
        if not (channel := channel_of(args.branch or args.refspec)):
            raise NotOfferedError("no channel is given", "name one, such as stable")
    return channel, re.sub("^(version|revision)=", "", revision)


def _preview(args: argparse.Namespace, version: str, channel: str) -> int:
    if args.reboot:
        raise UnsupportedError("--reboot cannot be combined with --check or --preview")
    (text,) = progress.call_agent("Preview", "ss", version, channel)
    document = json.loads(text)
    if args.json:
        print(text)
    elif document["version"] is None:
        print(f"{preview.as_text(document)}\nNo updates available.")
    elif args.preview:
        print(preview.as_text(document))
    else:
        print(f"AvailableUpdate:\n        Version: {document['version']}")
    return 0 if document["version"] else UNCHANGED


def _cancel(args: argparse.Namespace) -> int:
    pending = Releases.read().at(Place.STAGED)
    why = "Deployments unchanged."
    if pending is not None:
        with call.connect() as connection:
            call.call(connection, MANAGER, "ResetStatus")
        if status.load().pin == pending.version:  # the next check would install it again
            progress.call_agent("Unpin")
        why = f"{pending.version} is no longer pending"
    _finish(args, {"staged": None, "why": why}, [why])
    return 0


def _rollback(args: argparse.Namespace) -> int:
    """Roll back. Without `--etc`, a pending deployment is cancelled instead."""
    if not args.etc and Releases.read().at(Place.STAGED):
        return _cancel(args)
    staged, why, lines = rollback.roll_back(with_etc=args.etc)
    _finish(args, {"staged": staged or None, "why": why}, [*lines, why])
    return 0


def _finish(args: argparse.Namespace, document: dict[str, Any], lines: Sequence[str]) -> None:
    print(json.dumps(document, indent=2) if args.json else "\n".join(lines), flush=True)
    if document["staged"] and args.reboot:
        systemctl.run("reboot")
    elif document["staged"] and not args.json:
        print('Run "systemctl reboot" to start a reboot')


def _db_diff(args: argparse.Namespace) -> int:
    releases = Releases.read()
    sides = [(text, releases.resolve(text)) for text in (args.old, args.new) if text]
    booted = ("booted deployment", releases.running)
    if sides:
        if len(sides) == 1:
            sides.insert(0, booted)
    elif pending := releases.at(Place.STAGED):
        sides = [booted, ("pending deployment", pending.version)]
    elif other := releases.at(Place.SLOT):
        sides = [("rollback deployment", other.version), booted]
    else:
        raise NotOfferedError(
            "there is no pending or rollback deployment to compare with",
            "name a version from `strakectl log`",
        )
    (_, old), (_, new) = sides
    with local.lists() as (lists, problem):
        try:
            changes = contents.package_changes(lists, old, new)
        except StrakeError as error:
            raise diff.Comparison(lists, releases, problem).explained(error) from error
    print(deployments.package_diff(releases, sides, changes, args.format))
    return 0


@report_errors()
def main(argv: Sequence[str]) -> int:
    """Run `rpm-ostree` and return the exit status."""
    os.umask(0o022)
    if argv and argv[0] in _UNSUPPORTED:
        cause, hint = _UNSUPPORTED[argv[0]]
        raise UnsupportedError(f"`{argv[0]}` is not supported: {cause}", hint)
    args = parser().parse_args(argv)
    return int(args.action(args))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
