"""`gear tls`."""

from __future__ import annotations

import getpass
import json
import socket
import sys
from argparse import ArgumentParser, Namespace

from services.containers.api.messages import Response
from services.containers.cli.output import print_json, report_errors
from services.containers.cli.parser import UsageError
from services.containers.client import LOCAL, Client, Host, Outcome, parse_host, ssh
from services.containers.client.locator import TLS_PORT
from services.containers.client.transports import certificates
from services.containers.daemon.ca import open_ca
from services.lib import proc


def tls_arguments(parser: ArgumentParser) -> None:
    parser.add_argument("action", choices=("enable", "disable"), help="open or close the port")
    parser.add_argument("hosts", nargs="*", metavar="HOST", help="default: this machine")
    parser.add_argument(
        "--san",
        action="append",
        default=[],
        metavar="NAME,...",
        help="further names or addresses at which clients reach the host",
    )
    parser.add_argument(
        "--listen", metavar="[ADDRESS:]PORT", help=f"default: port {TLS_PORT} at every address"
    )


def tls(args: Namespace, client: Client) -> int:
    """Open or close the API's TCP port on hosts. The port always requires mutual TLS.

    `enable` creates a CA and a client certificate in ~/.config/gear/tls if there are none, and
    installs a server certificate on each host. Run it again to renew the certificates.
    """
    hosts = list(dict.fromkeys(map(parse_host, args.hosts))) or [LOCAL]
    extra_names = [parse_host(name.strip()).name for text in args.san for name in text.split(",")]
    if extra_names and len(hosts) > 1:
        raise UsageError("--san applies to one host", "enable each host with its own command")
    if args.action == "enable":
        outcomes = _enable(client, hosts, extra_names, args)
    elif args.san or args.listen:
        raise UsageError("--san and --listen apply only to `gear tls enable`")
    else:
        outcomes = client.each(hosts, lambda host: client.request(host, "DELETE", "/tls"))
    _print_states(outcomes, as_json=args.json)
    return report_errors(outcomes)


def _print_states(outcomes: list[Outcome[Host, Response]], *, as_json: bool) -> None:
    done = {str(outcome.item): outcome.value.data or {} for outcome in outcomes if outcome.value}
    if as_json:
        print_json({"Hosts": done})
    else:
        for name, state in done.items():
            summary = f"listening on {state['Listen']}" if state else "the port is closed"
            print(f"{name}: {summary}")


def _enable(
    client: Client, hosts: list[Host], extra_names: list[str], args: Namespace
) -> list[Outcome[Host, Response]]:
    directory = certificates(args.tls_dir)
    ca = open_ca(directory, getpass.getuser())
    print(f"The CA and your client certificate are in {directory}.", file=sys.stderr)

    def enable(host: Host) -> Response:
        certificate, key = ca.issue_server([*_names(host), *extra_names])
        body = {"CA": ca.pem, "Certificate": certificate, "Key": key, "Listen": args.listen}
        return client.request(host, "PUT", "/tls", body)

    return client.each(hosts, enable)


def _names(host: Host) -> list[str]:
    """Return the names for a host's certificate. Another host is not asked: it could lie."""
    if not host.is_local:
        # The name may be an alias in the user's ssh configuration, so add its HostName.
        resolved = "" if host.scheme == "https" else ssh.configuration(host).get("hostname")
        return [host.name, resolved or host.name]
    names = ["localhost", socket.gethostname(), "127.0.0.1", "::1"]
    try:
        links = json.loads(proc.run(["ip", "-json", "address"]).stdout)
    except proc.ProgramNotFound:
        return names
    return names + [address["local"] for link in links for address in link.get("addr_info", ())]
