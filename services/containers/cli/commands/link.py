"""`gear link`."""

from __future__ import annotations

from argparse import ArgumentParser, Namespace
from functools import partial

from services.containers.api.messages import Response
from services.containers.cli import names, output
from services.containers.client import Client, Host, Locator, projects
from services.containers.model.link import parse_links


def link_arguments(parser: ArgumentParser) -> None:
    names.add_names(parser)
    parser.add_argument(
        "-n",
        "--net-links",
        action="append",
        metavar="LINKS",
        help="[LOCAL_ADDRESS:]LOCAL_PORT:HOST:PORT, separated by commas; '' removes all links",
    )
    parser.add_argument(
        "--force", action="store_true", help="accept a HOST whose name does not resolve yet"
    )


def link(args: Namespace, client: Client) -> int:
    """Replace the links of containers, or test them.

    With -n, connections to each local address in the container go to HOST:PORT from now on. The
    container is not restarted. The default local address is 127.0.0.1. For a running service of a
    Compose project, the change is a deployment, which `gear rollback` undoes.

    Without -n, nothing is changed, and the exit status is 1 if a link is down.
    """
    locators = names.locators(args)
    changing = args.net_links is not None
    wanted = parse_links(args.net_links or ())
    links = [link.to_json() for link in wanted]
    # A running project's containers get their links by a deployment, and the others directly.
    selections = projects.running(client, locators) if changing else {}
    in_projects = projects.containers_in(selections)

    def set_links(host: Host, *, dry_run: bool = False) -> None:
        on_host = (
            locator
            for locator in locators
            if locator.host == host and (dry_run or locator not in in_projects)
        )
        items = [{"Id": locator.name, "NetworkLinks": links} for locator in on_host]
        flags = {"resolve": not args.force, "dry-run": dry_run}
        query = {flag: "1" for flag, is_set in flags.items() if is_set}
        client.request(host, "POST", "/containers/links", {"Links": items}, query=query)

    def probe(locator: Locator) -> Response:
        return client.request(locator.host, "GET", f"/container/{locator.name}/links")

    if changing:
        hosts = {locator.host for locator in locators}
        # A problem on one host must stop the command before another host is changed. So all hosts
        # get a dry run first, unless a single request makes the whole change.
        is_one_request = len(hosts) == 1 and not in_projects
        checks = () if is_one_request else client.each(hosts, partial(set_links, dry_run=True))
        if output.report_errors(checks):
            return 1
        direct_hosts = {locator.host for locator in locators if locator not in in_projects}
        if output.report_errors(client.each(direct_hosts, set_links)):
            return 1
    for project, (document, services) in selections.items():
        from services.containers.cli.commands import deploy  # It is slow to load.

        named = frozenset(services.values())
        by_container = dict.fromkeys(services, wanted)
        deploy.change_project(args, client, project, document, services=named, links=by_container)
    outcomes = client.each(locators, probe)
    reports = [(outcome.item, outcome.value) for outcome in outcomes if outcome.value]
    if args.json:
        output.print_json(
            [{"Host": str(locator.host), **report.data} for locator, report in reports]
        )
    else:
        _print_reports(reports, changed=changing)
    is_down = any(not state["Up"] for _, report in reports for state in report.data["Links"])
    return output.report_errors(outcomes) or int(is_down and not changing)


def _print_reports(reports: list[tuple[Locator, Response]], *, changed: bool) -> None:
    for locator, report in reports:
        if changed:
            print(f"Links set on {locator}")
        for line in (report.text or "no links").splitlines():
            print(f"{locator}: {line}")
