"""`gear link`."""

from __future__ import annotations

from argparse import ArgumentParser, Namespace

from services.containers.api.messages import Response
from services.containers.cli import names, output
from services.containers.client import Client, Host, Locator
from services.containers.links.link import parse_links


def link_arguments(parser: ArgumentParser) -> None:
    names.add_names(parser)
    parser.add_argument(
        "-n",
        "--net-links",
        action="append",
        metavar="LINKS",
        help="[LOCAL_ADDRESS:]LOCAL_PORT:HOST:PORT, separated by commas; '' removes all links",
    )


def link(args: Namespace, client: Client) -> int:
    """Replace the links of containers, or test them.

    With -n, connections to each local address in the container go to HOST:PORT from now on. The
    container is not restarted. The default local address is 127.0.0.1.

    Without -n, nothing is changed, and the exit status is 1 if a link is down.
    """
    locators = names.locators(args)
    changing = args.net_links is not None
    links = [link.to_json() for link in parse_links(args.net_links or ())]

    def set_links(host: Host) -> None:
        items = [{"Id": it.name, "NetworkLinks": links} for it in locators if it.host == host]
        client.request(host, "POST", "/containers/links", {"Links": items})

    def probe(locator: Locator) -> Response:
        return client.request(locator.host, "GET", f"/container/{locator.name}/links")

    if changing:
        if len(locators) > 1:
            # An unknown container or an unreachable host must stop the command before any change.
            paths = client.each(
                locators, lambda it: client.request(it.host, "GET", f"/container/{it.name}")
            )
            if output.report_errors(paths):
                return 1
        if output.report_errors(client.each({it.host for it in locators}, set_links)):
            return 1
    outcomes = client.each(locators, probe)
    reports = [(outcome.item, outcome.value) for outcome in outcomes if outcome.value]
    if args.json:
        output.print_json([{"Host": str(it.host), **report.data} for it, report in reports])
    else:
        for locator, report in reports:
            if changing:
                print(f"Links set on {locator}")
            for line in (report.text or "no links").splitlines():
                print(f"{locator}: {line}")
    is_down = any(not state["Up"] for _, report in reports for state in report.data["Links"])
    return output.report_errors(outcomes) or int(is_down and not changing)
