"""`fleetctl token` and `fleetctl member`: what further machines need to join a secure cluster."""

from __future__ import annotations

import json
import sys
from collections.abc import Sequence
from urllib.parse import quote

from services.cluster.ca.seed import MemberSeed
from services.cluster.ctl import arguments
from services.cluster.setup import configs
from services.fleet.client.api import Client
from services.fleet.client.options import numeric
from services.fleet.ctl.command_table import JSON, NO_LEGEND
from services.fleet.ctl.flags import Arguments, UsageError
from services.fleet.ctl.metadata import parse_pairs
from services.lib.cli.commands import Command, in_package
from services.lib.cli.flags import Flag
from services.lib.cli.values import boolean

COMMANDS = in_package(
    "services.cluster.ctl",
    Command(
        "create",
        "",
        "Create a token with which machines join as workers, and print it",
        "tokens:create",
        (
            Flag(
                "ttl",
                "Time until the token expires, such as 30m or 7d; 0 means never",
                default="24h",
            ),
            Flag(
                "metadata",
                "Give its machines this metadata, as KEY=VALUE",
                repeated=True,
            ),
            Flag(
                "uses",
                "Number of machines that may join with it; 0 means any number",
                numeric(int),
                0,
            ),
            Flag("config", "Print a worker's config that contains the token", boolean),
            *arguments.CONFIG_FLAGS,
            Flag("json", "Print the token and its properties as JSON", boolean),
        ),
    ),
    Command("list", "", "List the tokens, without their secrets", "tokens:show", (NO_LEGEND, JSON)),
    Command("revoke", "ID", "Revoke a token; machines that have joined stay", "tokens:revoke"),
)
MEMBER_COMMANDS = (
    Command(
        "config",
        "",
        "Print the config for a further member, with the current CA and its key",
        "tokens:member_config",
        arguments.CONFIG_FLAGS,
    ),
)


def create(client: Client, flags: Arguments) -> int:
    """Create a token. Only the token, or the config, goes to stdout."""
    arguments.expect(flags)
    as_config = flags.config or flags.butane
    if flags.json and as_config:
        raise UsageError("--json cannot be used with --config or --butane")
    if flags.ssh_key and not as_config:
        raise UsageError("--ssh-key needs --config")
    keys = arguments.ssh_keys(flags)
    ttl = arguments.seconds(flags.ttl, "--ttl")
    request = {"ttl": ttl, "uses": flags.uses, "metadata": parse_pairs(flags.metadata)}
    new = arguments.call(client, "POST", "tokens", request)
    if flags.json:
        print(json.dumps(new, indent=2))
        return 0
    if as_config:
        text = configs.worker_config(new["token"], keys, new["network"], butane=flags.butane)
        _print_config(text, keys)
    else:
        print(new["token"])
    end = f"expires at {new['expires']}" if new["expires"] else "never expires"
    print(f"Token {new['id']} {end}, and cannot be shown again", file=sys.stderr)
    return 0


def show(client: Client, flags: Arguments) -> int:
    arguments.expect(flags)
    tokens = arguments.call(client, "GET", "tokens")["tokens"]
    rows = [
        [
            token["id"],
            token["state"],
            token["expires"] or "never",
            f"{token['used']}/{token['uses']}" if token["uses"] else token["used"],
            ",".join(f"{key}={value}" for key, value in sorted(token["metadata"].items())),
        ]
        for token in tokens
    ]
    return arguments.print_list(flags, tokens, "ID STATE EXPIRES USED METADATA", rows)


def revoke(client: Client, flags: Arguments) -> int:
    """Revoke a token. If the user passes a whole token, only its ID is sent and printed."""
    given = arguments.expect(flags, "token ID").strip()
    token_id = given.removeprefix("fleet1.").partition(".")[0]
    # An empty ID would match no route, so it is sent as "-", which no token has.
    arguments.call(client, "DELETE", f"tokens/{quote(token_id or '-', safe='')}")
    print(f"Token {token_id} revoked")
    return 0


def member_config(client: Client, flags: Arguments) -> int:
    arguments.expect(flags)
    keys = arguments.ssh_keys(flags)
    found = arguments.call(client, "POST", "member-seed", {})
    seed = MemberSeed.decode(found["seed"])
    _print_config(configs.member_config(seed, keys, found["network"], butane=flags.butane), keys)
    return 0


def _print_config(text: str, keys: Sequence[str]) -> None:
    sys.stdout.write(text)
    if not keys:
        note = "The config has no SSH key. Unless your platform adds one, pass --ssh-key."
        print(note, file=sys.stderr)
