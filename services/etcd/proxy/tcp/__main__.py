"""The `etcd gateway` command."""

# Long lines keep the table readable, with one option per line.
# ruff: noqa: E501
from __future__ import annotations

import sys
from collections.abc import Sequence

from services.etcd.client.options.table import Option
from services.etcd.proxy.command import ProxyProgram, host_port, strings
from services.etcd.proxy.tcp.gateway import serve
from services.lib.cli.durations import duration
from services.lib.cli.values import boolean

# fmt: off
COMMAND = ProxyProgram("gateway", "Forward TCP connections to the members of an etcd cluster.", (
    Option("listen-addr", "Flags", "127.0.0.1:23790", host_port, "The address on which to accept connections."),
    Option("endpoints", "Flags", "127.0.0.1:2379", strings, "The client addresses of the members, separated by commas."),
    Option("retry-delay", "Flags", "1m0s", duration, "The time until an endpoint that failed is tried again."),
    Option("discovery-srv", "Flags", "", str, "A domain whose SRV records list the endpoints."),
    Option("discovery-srv-name", "Flags", "", str, "A suffix of the SRV service name."),
    Option("insecure-discovery", "Flags", "false", boolean, "Use discovered endpoints without checking that they have a certificate for the domain."),
    Option("trusted-ca-file", "Flags", "", str, "The CAs with which discovered endpoints are checked."),
))
# fmt: on


def main(argv: Sequence[str]) -> int:
    """Run the command with the arguments after `gateway`, and return its exit status."""
    return COMMAND.main(argv, serve)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
