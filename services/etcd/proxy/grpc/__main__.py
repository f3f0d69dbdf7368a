"""The `etcd grpc-proxy` command. Its flags are those of etcd 3.4 and 3.5."""

# Long lines keep the table readable, with one option per line.
# ruff: noqa: E501
from __future__ import annotations

import sys
from collections.abc import Sequence

from services.etcd.client.options.table import Option, SupportLevel
from services.etcd.proxy.command import Flags, ProxyProgram, host_port, strings
from services.etcd.urls import Address, address_of
from services.lib.cli.durations import duration
from services.lib.cli.values import boolean, integer


def _url(raw: str) -> Address | None:
    return address_of(raw) if raw else None


_ADVERTISE_HELP = (
    "The proxy's address in the member list. If you omit the flag, that is the listen address."
    " If you pass '' explicitly, the list has the cluster's members instead of the proxy."
)
_LEASING_HELP = (
    "The key prefix of the leases with which upstream's proxy answers linearizable reads from its"
    " cache. Here, those reads always go to the cluster."
)

# fmt: off
COMMAND = ProxyProgram("grpc-proxy", "Serve etcd's v3 API in front of a cluster, and coalesce watches, lease renewals and reads.", (
    Option("listen-addr", "Clients", "127.0.0.1:23790", host_port, "The address on which to serve clients."),
    Option("namespace", "Clients", "", str, "A prefix that is added to all keys."),
    Option("advertise-client-url", "Clients", "", str, _ADVERTISE_HELP),
    Option("resolver-prefix", "Clients", "", str, "The key prefix under which proxies register and find each other."),
    Option("resolver-ttl", "Clients", "0", integer, "The TTL of the registration, in seconds."),
    Option("max-concurrent-streams", "Clients", "4294967295", integer, "The maximum number of concurrent calls on one connection."),
    Option("grpc-keepalive-min-time", "Clients", "5s", duration, "The minimum interval between a client's pings."),
    Option("grpc-keepalive-interval", "Clients", "2h", duration, "The idle time after which a client is pinged. 0 disables pings."),
    Option("grpc-keepalive-timeout", "Clients", "20s", duration, "The time that a client has to answer a ping."),
    Option("experimental-serializable-ordering", "Clients", "false", boolean, "Never answer a serializable read with an older revision than an earlier read."),
    Option("experimental-leasing-prefix", "Clients", "", str, _LEASING_HELP, SupportLevel.REFUSED),

    Option("cert-file", "TLS for clients", "", str, "The proxy's server certificate."),
    Option("key-file", "TLS for clients", "", str, "The key of the server certificate."),
    Option("trusted-ca-file", "TLS for clients", "", str, "Require client certificates from these CAs."),
    Option("client-crl-file", "TLS for clients", "", str, "The revocation list for client certificates."),
    Option("listen-cipher-suites", "TLS for clients", "", strings, "The allowed TLS 1.2 cipher suites, separated by commas."),
    Option("auto-tls", "TLS for clients", "false", boolean, "Serve with a generated, self-signed certificate."),
    Option("self-signed-cert-validity", "TLS for clients", "1", integer, "The validity of the generated certificate, in years."),
    Option("data-dir", "TLS for clients", "default.proxy", str, "The directory of the generated certificate."),

    Option("endpoints", "Cluster", "127.0.0.1:2379", strings, "The client addresses of the members, separated by commas."),
    Option("endpoints-auto-sync-interval", "Cluster", "0s", duration, "The interval at which the endpoints are updated from the member list. 0 disables updates."),
    Option("discovery-srv", "Cluster", "", str, "A domain whose SRV records list the endpoints."),
    Option("discovery-srv-name", "Cluster", "", str, "A suffix of the SRV service name."),
    Option("insecure-discovery", "Cluster", "false", boolean, "Use discovered endpoints without checking that they have a certificate for the domain."),
    Option("dial-keepalive-time", "Cluster", "10s", duration, "The idle time after which a member is pinged. 0 disables pings."),
    Option("dial-keepalive-timeout", "Cluster", "20s", duration, "The time that a member has to answer a ping."),
    Option("permit-without-stream", "Cluster", "false", boolean, "Ping a member even while no call to it is open."),
    Option("max-send-bytes", "Cluster", "1572864", integer, "The maximum size of a request to the cluster."),
    Option("max-recv-bytes", "Cluster", "2147483647", integer, "The maximum size of a response from the cluster."),

    Option("cacert", "TLS for the cluster", "", str, "The CAs with which the members' certificates are verified."),
    Option("cert", "TLS for the cluster", "", str, "The proxy's client certificate. It must have no common name."),
    Option("key", "TLS for the cluster", "", str, "The key of the client certificate."),
    Option("insecure-skip-tls-verify", "TLS for the cluster", "false", boolean, "Accept any certificate from a member. Use this only for tests."),

    Option("metrics-addr", "Monitoring", "", _url, "A further URL on which to serve health and metrics, such as http://127.0.0.1:9379."),
    Option("debug", "Monitoring", "false", boolean, "Log at the debug level."),
    Option("enable-pprof", "Monitoring", "false", boolean, "Serve Go's profiler.", SupportLevel.IGNORED),
))
# fmt: on


async def _serve(flags: Flags) -> None:
    # Imported lazily, because --help does not need these modules.
    from services.etcd.proxy.grpc.serve import serve

    await serve(flags)


def main(argv: Sequence[str]) -> int:
    """Run the command with the arguments after `grpc-proxy`, and return its exit status."""
    return COMMAND.main(argv, _serve)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
