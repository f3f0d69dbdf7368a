"""The connection to the cluster, as the global flags and the environment describe it."""

from __future__ import annotations

from urllib.parse import urlsplit

from services.etcd import srv
from services.etcd.ctl.prompt import prompt_password
from services.etcd.ctl.v2.command_table import DEFAULT_ENDPOINTS
from services.etcd.ctl.v2.errors import CommandError, ExitCode, failure
from services.etcd.ctl.v2.invocation import Invocation
from services.etcd.ctl.v2.output import print_err
from services.etcd.ctl.variables import API_VARIABLE
from services.etcd.v2.client.auth import Auth
from services.etcd.v2.client.errors import ClientError, NoEndpointsError
from services.etcd.v2.client.failover import FailoverClient
from services.etcd.v2.client.members import Members
from services.etcd.v2.client.transport import Request, Tls, Transport
from services.lib.text.gotext import quote

_MAX_DIAL_TIMEOUT_S = 30.0

_V3_VARIABLES = {
    "ca-file": "ETCDCTL_CACERT",
    "cert-file": "ETCDCTL_CERT",
    "key-file": "ETCDCTL_KEY",
    "username": "ETCDCTL_USER",
}
_TLS_VARIABLES = ("ETCDCTL_CACERT", "ETCDCTL_CERT", "ETCDCTL_KEY")


def connect(invocation: Invocation, *, sync: bool = True) -> FailoverClient:
    """Return the cluster. Unless disabled, first ask it for the endpoints of its members.

    Raises:
        StrakeError: a setting is invalid, or no endpoint is reachable for that request.
    """
    total_timeout = invocation.get_duration("total-timeout")
    dial_timeout = min(total_timeout or _MAX_DIAL_TIMEOUT_S, _MAX_DIAL_TIMEOUT_S)
    cluster = FailoverClient(
        endpoints_of(invocation),
        Transport(tls_of(invocation), dial_timeout, invocation.env),
        credentials_of(invocation),
        invocation.get_duration("timeout"),
        total_timeout,
    )
    if invocation.get_bool("debug"):
        cluster.trace = _print_curl_command
    if sync and not invocation.get_bool("no-sync"):
        _debug(invocation, f"start to sync cluster using endpoints({','.join(cluster.endpoints)})")
        _sync(cluster)
        _debug(invocation, f"got endpoints({','.join(cluster.endpoints)}) after sync")
    _debug_endpoints(invocation, cluster)
    return cluster


def connect_auth(invocation: Invocation) -> Auth:
    """Return the auth API of the cluster. See `connect`."""
    cluster = connect(invocation)
    _debug_endpoints(invocation, cluster)  # Upstream prints this line twice.
    return Auth(cluster)


def _sync(cluster: FailoverClient) -> None:
    try:
        Members(cluster).sync()
    except NoEndpointsError as error:
        print_err(
            "etcd cluster has no published client endpoints.",
            "Try '--no-sync' if you want to access non-published client endpoints"
            f"({','.join(cluster.endpoints)}).",
        )
        raise failure(error) from error
    except ClientError as error:
        # After any other failure, the command goes on with the endpoints that it was given.
        if error.unreachable:
            raise failure(error, ExitCode.BAD_CONNECTION) from error


def _debug(invocation: Invocation, line: str) -> None:
    if invocation.get_bool("debug"):
        print_err(line)


def _debug_endpoints(invocation: Invocation, cluster: FailoverClient) -> None:
    _debug(invocation, f"Cluster-Endpoints: {', '.join(cluster.endpoints)}")


def _print_curl_command(url: str, request: Request) -> None:
    data = f" -d {quote(request.body)}" if request.body else ""
    print_err(f"cURL Command: curl -X {request.method} {url}{data}")


def _setting(invocation: Invocation, name: str) -> str:
    """Return a string flag, or else its variable, or else the variable of v3's equivalent flag."""
    variable = f"ETCDCTL_{name.upper().replace('-', '_')}"
    return (
        invocation.get_string(name)
        or invocation.env.get(variable)
        or _v3_variable(invocation, _V3_VARIABLES.get(name, ""))
    )


def _v3_variable(invocation: Invocation, variable: str) -> str:
    """Return a variable of the v3 command line, or "" if v2 does not use it.

    v2 always uses v3's TLS variables. It uses v3's user and password only if `ETCDCTL_API` is
    unset.
    """
    is_shared = variable in _TLS_VARIABLES or not invocation.env.get(API_VARIABLE)
    return invocation.env.get(variable, "") if is_shared else ""


def _insecure_discovery(invocation: Invocation) -> bool:
    value = invocation.env.get("ETCDCTL_INSECURE_DISCOVERY", "")
    return invocation.get_bool("insecure-discovery") or value.lower() not in ("", "0", "f", "false")


def endpoints_of(invocation: Invocation) -> list[str]:
    """Return the URLs from DNS SRV discovery, from the flags, from the environment, or by default.

    Raises:
        StrakeError: discovery fails, or a URL is invalid.
    """
    if discovered := _discover(invocation):
        return discovered
    given = (_setting(invocation, name) for name in ("endpoints", "endpoint", "peers"))
    text = next(filter(None, given), DEFAULT_ENDPOINTS)
    return [_url(endpoint.strip()) for endpoint in text.split(",") if endpoint.strip()]


def _discover(invocation: Invocation) -> list[str]:
    domain = _setting(invocation, "discovery-srv")
    if not domain:
        return []
    urls = []
    suffix = invocation.env.get("ETCDCTL_DISCOVERY_SRV_NAME", "")
    for url in srv.find_urls(domain, "etcd-client", suffix):
        if url.startswith("https:") or _insecure_discovery(invocation):
            urls.append(url)
        else:
            print_err(f'ignoring discovered insecure endpoint "{url}"')
    return urls


def _url(endpoint: str) -> str:
    url = endpoint if "://" in endpoint else f"http://{endpoint.removeprefix('//')}"
    problem = f"parse {quote(endpoint.encode(errors='surrogateescape'))}"
    if not url.isprintable() or " " in url:
        raise CommandError(f"{problem}: invalid character in URL")
    try:
        parts = urlsplit(url)
    except ValueError as error:
        raise CommandError(f"{problem}: {error}") from error
    host_and_port = parts.netloc.rpartition("@")[2]
    without_ipv6_address = host_and_port.rpartition("]")[2]
    port = without_ipv6_address.partition(":")[2]
    if port and not port.isdecimal():
        raise CommandError(f'{problem}: invalid port ":{port}" after host')
    return url


def tls_of(invocation: Invocation) -> Tls:
    """Return the TLS settings. A discovered server must have a certificate for the domain."""
    return Tls(
        _setting(invocation, "ca-file"),
        _setting(invocation, "cert-file"),
        _setting(invocation, "key-file"),
        "" if _insecure_discovery(invocation) else _setting(invocation, "discovery-srv"),
    )


def credentials_of(invocation: Invocation) -> tuple[str, str] | None:
    """Return the user name and the password, or None without a user."""
    user, colon, password = _setting(invocation, "username").partition(":")
    if not user:
        return None
    if not colon:
        password = _v3_variable(invocation, "ETCDCTL_PASSWORD") or ask_password("Password: ")
    return user, password


def ask_password(prompt: str) -> str:
    """Read a password from the terminal, or one line from stdin."""
    return prompt_password(prompt).removesuffix("\r")
