"""`gear version`."""

from __future__ import annotations

from argparse import ArgumentParser, Namespace

from services.containers.cli.output import print_json, report_errors
from services.containers.client import Client, parse_host
from services.containers.daemon.version import installed_version


def version_arguments(parser: ArgumentParser) -> None:
    parser.add_argument(
        "hosts", nargs="*", metavar="HOST", help="default: show the version of this command"
    )


def version(args: Namespace, client: Client) -> int:
    """Show the version of this command, or of gear on other hosts."""
    hosts = [parse_host(text) for text in args.hosts]
    outcomes = client.each(hosts, lambda host: client.request(host, "GET", "/version").data)
    found = {str(outcome.item): outcome.value["Version"] for outcome in outcomes if outcome.value}
    if args.json:
        print_json({"Version": installed_version(), "Hosts": found})
    elif not hosts:
        print(f"gear {installed_version()}")
    else:
        print("".join(f"{host}: gear {number}\n" for host, number in found.items()), end="")
    return report_errors(outcomes)
