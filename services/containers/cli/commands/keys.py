"""`gear add-keys`, `gear remove-keys` and `gear list-keys`."""

from __future__ import annotations

import sys
from argparse import ArgumentParser, Namespace
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from services.containers.accounts import keys
from services.containers.api.errors import Invalid
from services.containers.api.messages import Response
from services.containers.cli.names import add_names, locators
from services.containers.cli.output import print_json, report_errors
from services.containers.cli.parser import UsageError
from services.containers.client import Client, Host, Locator, parse_host, parse_locator
from services.lib.cli.table import format_table
from services.lib.text import textfile

_KINDS = {"ctr": "container", "repo": "repository"}
_TARGET = "[repo://][HOST/]NAME"


def add_keys_arguments(parser: ArgumentParser) -> None:
    add_names(parser, _TARGET, "containers, or with repo://, Git repositories")
    parser.add_argument("--key-file", metavar="FILE", help="public keys (default: standard input)")
    parser.add_argument("--write", action="store_true", help="allow git push to the repositories")


def add_keys(args: Namespace, client: Client) -> int:
    """Let public keys log in to containers, or use Git repositories.

    `ssh ctr-NAME@HOST` then leads into the container NAME, and `git clone git-NAME@HOST:~` clones
    the repository repo://NAME. The keys give no other access to the host.
    """
    targets = locators(args, kinds=tuple(_KINDS))
    if args.write and all(target.kind != "repo" for target in targets):
        raise UsageError("--write applies only to repositories", "write repo://NAME")
    return _change(args, client, "PUT", targets, {"Keys": _read_keys(args.key_file)})


def remove_keys_arguments(parser: ArgumentParser) -> None:
    add_names(parser, _TARGET, "containers, or with repo://, Git repositories")
    add = parser.add_argument
    add("--key-file", metavar="FILE", help="the public keys (default: standard input)")
    add("--fingerprint", action="append", default=[], metavar="SHA256:...", help="from list-keys")
    add("--all", action="store_true", help="remove every key")


def remove_keys(args: Namespace, client: Client) -> int:
    """Remove keys from containers or repositories. An SSH account without keys is deleted."""
    targets = locators(args, kinds=tuple(_KINDS))
    body = {"Fingerprints": args.fingerprint, "All": args.all}
    if args.key_file or not (args.fingerprint or args.all):
        body["Keys"] = _read_keys(args.key_file)
    return _change(args, client, "DELETE", targets, body)


def list_keys_arguments(parser: ArgumentParser) -> None:
    parser.add_argument(
        "target", nargs="?", default="", metavar=f"{_TARGET} | HOST/", help="default: all keys here"
    )


def list_keys(args: Namespace, client: Client) -> None:
    """List the keys of one container or repository, or all keys of a host."""
    if not args.target or args.target.endswith("/"):
        host = parse_host(args.target.removesuffix("/"))
        query = {}
    else:
        host, name, kind = parse_locator(args.target, tuple(_KINDS))
        query = {_KINDS[kind]: name}
    document = client.request(host, "GET", "/keys", query=query).data
    if args.json:
        print_json(document)
        return
    rows = [
        (key["User"], _access(key), key["Fingerprint"], key["Comment"]) for key in document["Keys"]
    ]
    print(format_table([("USER", "ACCESS", "FINGERPRINT", "COMMENT"), *rows]))


def _access(entry: dict[str, Any]) -> str:
    if entry["Type"] == "container":
        return "shell"
    return "write" if entry["Write"] else "read"


def _read_keys(file: str | None) -> list[dict[str, str]]:
    if file not in (None, "-"):
        where = str(file)
        text = textfile.read(Path(str(file)).expanduser(), Invalid)
    elif sys.stdin.isatty() and not file:
        raise UsageError("no keys are given", "add --key-file FILE, or pipe them in")
    else:
        where = "standard input"
        text = textfile.decode(sys.stdin.buffer.read(), where, Invalid)
    return [{"Type": "authorized_keys", "Value": str(key)} for key in keys.parse(text, where)]


def _change(
    args: Namespace, client: Client, method: str, targets: Sequence[Locator], body: dict[str, Any]
) -> int:
    write = getattr(args, "write", False)

    def send(host: Host) -> Response:
        permissions = [
            {"Type": _KINDS[kind], "With": name if kind == "ctr" else {"Id": name, "Write": write}}
            for target_host, name, kind in targets
            if target_host == host
        ]
        return client.request(host, method, "/keys", body | {"Permissions": permissions})

    outcomes = client.each(dict.fromkeys(target.host for target in targets), send)
    answers = [(outcome.item, outcome.value) for outcome in outcomes if outcome.value]
    _print_answers(answers, as_json=args.json)
    return report_errors(outcomes)


def _print_answers(answers: Sequence[tuple[Host, Response]], *, as_json: bool) -> None:
    if as_json:
        entries = [
            key | {"Server": str(host)} for host, answer in answers for key in answer.data["Keys"]
        ]
        print_json({"Keys": entries})
    else:
        for host, response in answers:
            for line in (response.text or "").splitlines():
                print(line if host.is_local else f"{host}: {line}")
