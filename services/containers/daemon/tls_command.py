"""`gear tls`."""

from __future__ import annotations

import getpass
import json
import socket
from argparse import ArgumentParser, Namespace

from services.containers.api.messages import Response
from services.containers.cli.output import print_json, report_errors
from services.containers.cli.parser import UsageError
from services.containers.client import LOCAL, Client, Host, parse_host
from services.containers.client.locator import TLS_PORT
from services.containers.client.transports import certificates
from services.lib import proc


def tls_arguments(parser: ArgumentParser) -> None:
    parser.add_argument("action", choices=("enable", "disable"))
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
    if args.action == "disable":
        if args.san or args.listen:
            raise UsageError("--san and --listen apply only to `gear tls enable`")
        outcomes = client.each(hosts, lambda host: client.request(host, "DELETE", "/tls"))
        summary = "the TCP port is closed"
    else:
        from services.containers.daemon.authority import open_authority

        directory = certificates(args.tls_dir)
        authority = open_authority(directory, getpass.getuser())

        def enable(host: Host) -> Response:
            certificate, key = authority.issue_server([*_names(host), *extra_names])
            body = {"CA": authority.pem, "Certificate": certificate, "Key": key}
            return client.request(host, "PUT", "/tls", body | {"Listen": args.listen})

        outcomes = client.each(hosts, enable)
        summary = f"listening on {args.listen or TLS_PORT} for the certificate in {directory}"
    done = [str(outcome.item) for outcome in outcomes if not outcome.error]
    if args.json:
        print_json({"Enabled" if args.action == "enable" else "Disabled": done})
    for name in () if args.json else done:
        print(f"{name}: {summary}")
    return report_errors(outcomes)


def _names(host: Host) -> list[str]:
    """Return the names for a host's certificate. Another host is not asked: it could lie."""
    if not host.is_local:
        from services.containers.client import ssh

        resolved = "" if host.scheme == "https" else ssh.configuration(host).get("hostname")
        return [host.name, resolved or host.name]
    names = ["localhost", socket.gethostname(), "127.0.0.1", "::1"]
    try:
        links = json.loads(proc.run(["ip", "-json", "address"]).stdout)
    except proc.ProgramNotFound:
        return names
    return names + [address["local"] for link in links for address in link.get("addr_info", ())]
