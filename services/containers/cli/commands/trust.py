"""`gear trust`."""

from __future__ import annotations

import base64
import os
import re
import sys
from argparse import ArgumentParser, Namespace
from typing import Any

from services.containers.api.errors import Invalid
from services.containers.cli.output import print_json
from services.containers.client import Client, Host, parse_host
from services.containers.trust import download, keys, policy
from services.lib.cli.table import format_table
from services.lib.text.redaction import shown_location


def trust_arguments(parser: ArgumentParser) -> None:
    add = parser.add_argument
    add("key", metavar="KEY", nargs="?", help="a public key: a file, an https:// URL, or -")
    add("--prefix", metavar="REGISTRY/PATH", default="", help="the images that the rule is for")
    add("--lookaside", metavar="URL", default="", help="where the GPG signatures are served")
    add("--unsigned", action="store_true", help="accept these images without a signature")
    add("--archives", action="store_true", help="make the rule for podman load and gear copy")
    add("--remove", action="store_true", help="remove the rule, or only KEY (or a fingerprint)")
    add("--list", action="store_true", help="list the rules (the default)")
    add("--host", default="", help="act on another machine")


def trust(args: Namespace, client: Client) -> None:
    """Accept only images that are signed by trusted keys.

    gear trust --prefix registry.example.org/team cosign.pub
    gear trust --prefix registry.example.org/team --lookaside URL team.asc
    gear trust --prefix docker.io/library --unsigned
    gear trust --remove --prefix registry.example.org/team

    From the first key on, podman, gear and fleet refuse every image that no rule accepts. Removing
    the last key undoes that. Docker Engine ignores the policy.
    """
    report = _request(args, client)
    if args.json:
        print_json(report)
        return
    print(_as_text(report), flush=True)
    for warning in report["Warnings"]:
        print(f"warning: {warning}", file=sys.stderr)


def _request(args: Namespace, client: Client) -> Any:
    """Make the change that the flags ask for, if any, and return the host's policy."""
    host = parse_host(args.host)
    changes = any((args.key, args.prefix, args.lookaside, args.unsigned, args.archives))
    if args.list and (changes or args.remove):
        raise Invalid("--list cannot be combined with a change")
    if args.remove:
        return _remove(args, client, host)
    if not changes:
        return client.request(host, "GET", "/trust").data
    body = {
        "Prefix": args.prefix,
        "Key": base64.b64encode(_read(args.key)).decode() if args.key else "",
        "Lookaside": args.lookaside,
        "Unsigned": args.unsigned,
        "Archives": args.archives,
    }
    return client.request(host, "PUT", "/trust", body).data


def _remove(args: Namespace, client: Client, host: Host) -> Any:
    if args.lookaside or (args.key and args.archives):
        raise Invalid("--remove takes --prefix with an optional key, or --archives")
    for fingerprint in _fingerprints(args.key) if args.key else [""]:
        query = {"prefix": args.prefix, "key": fingerprint, "archives": str(args.archives)}
        report = client.request(host, "DELETE", "/trust", query=query).data
    return report


def _read(source: str) -> bytes:
    if source.startswith("http://"):
        raise Invalid(
            f"{shown_location(source)} could be replaced on its way", "use https://, or a file"
        )
    data = sys.stdin.buffer.read() if source == "-" else download.small_file(source)
    if not data or re.search(rb"-----BEGIN [A-Z ]*PRIVATE KEY", data):
        # This raises, so that a private key stays on this machine.
        keys.parse(data, shown_location(source))
    return data


def _fingerprints(source: str) -> list[str]:
    if re.fullmatch(r"[0-9A-Fa-f]{8,}", source) and not os.path.exists(source):
        return [source]
    return [key.fingerprint for key in keys.parse(_read(source), source)]


def _as_text(report: dict[str, Any]) -> str:
    """Format the rules, without the one by which gear lets stored images be pushed and saved."""
    rows = dict.fromkeys(
        (_subject(rule), rule["Type"], rule.get("Fingerprint") or rule.get("Key", ""))
        for rule in report["Rules"]
        if (rule["Transport"], rule["Type"]) != ("containers-storage", "unsigned")
    )
    if report["Enforced"]:
        summary = "podman applies this policy to every pull. Docker Engine ignores it."
    else:
        summary = "No signature policy is set: every image is accepted."
    return f"{format_table([('PREFIX', 'RULE', 'KEY'), *rows])}\n\n{summary}"


def _subject(rule: dict[str, Any]) -> str:
    transport = rule["Transport"]
    prefix = rule["Prefix"]
    if transport == "docker":
        return prefix or "(other registries)"
    if transport in policy.ARCHIVES and not prefix:
        return "(archives)"
    return f"{transport}:{prefix}" if transport else "(anything else)"
