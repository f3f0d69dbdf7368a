"""The rules that a server's settings must follow, beyond the syntax of each value."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from services.etcd.client.errors import OptionError
from services.etcd.client.options import legacy, sources
from services.etcd.client.options.table import BY_NAME, SupportLevel, defaults
from services.etcd.urls import check_advertisable, check_bindable, parse_urls

_MAX_ELECTION_MS = 50_000
_DISCOVERY_URL = re.compile(r"https?://([\w.-]+|\[[\w:.]+\])(:\d{1,5})?(/[!-~]*)?", re.ASCII)
_BOOTSTRAP_METHODS = ("initial-cluster", "discovery", "discovery-endpoints", "discovery-srv")
_V3_DISCOVERY = ("endpoints", "token", "cert", "key", "cacert", "user", "password")
_FLAG = r"--([a-z0-9-]+)"


def parse_cluster(text: str) -> dict[str, tuple[str, ...]]:
    """Parse `name=URL,name=URL` into peer URLs by member name. A name may occur several times.

    Raises OptionError.
    """
    try:
        return _members(text)
    except ValueError as error:
        raise OptionError(f"--initial-cluster: {error}") from None


def _members(text: str) -> dict[str, tuple[str, ...]]:
    members: dict[str, list[str]] = {}
    for part in filter(None, (p.strip() for p in text.split(","))):
        name, equals, url = part.partition("=")
        if not equals:
            raise ValueError(f"{part!r} is not of the form name=URL")
        members.setdefault(name, []).append(url)
    return {name: parse_urls(urls) for name, urls in members.items()}


def _check_discovery_url(url: str) -> None:
    if url and not _DISCOVERY_URL.fullmatch(url):
        raise ValueError("not an http or https URL, such as https://HOST/TOKEN")


_VALUE_CHECKS: Mapping[str, Callable[[Any], object]] = {
    "discovery": _check_discovery_url,
    **{f"listen-{s}-urls": check_bindable for s in ("peer", "client", "client-http", "metrics")},
    "initial-advertise-peer-urls": check_advertisable,
    "advertise-client-urls": check_advertisable,
    "initial-cluster": _members,
}


def check(values: Mapping[str, Any]) -> None:
    """Raise OptionError for the first rule that `ParsedFlags.values` break."""
    for message in _conflicts(values):
        raise OptionError(message)
    for name, check_value in _VALUE_CHECKS.items():
        try:
            check_value(values[BY_NAME[name].field])
        except ValueError as error:
            raise OptionError(f"--{name}: {error}") from None


def _conflicts(values: Mapping[str, Any]) -> Iterator[str]:
    """Yield a message for each broken rule. It names every flag that the rule depends on."""
    by_flag = {name.replace("_", "-"): value for name, value in values.items()}
    yield from _timing_conflicts(by_flag)
    yield from _bootstrap_conflicts(by_flag)
    for name in ("compact-hash-check-time", "experimental-compact-hash-check-time"):
        if not by_flag[name]:
            yield f"--{name} must be >0 (set to 0s)"
    yield from _tls_conflicts(by_flag)


def _timing_conflicts(by_flag: Mapping[str, Any]) -> Iterator[str]:
    heartbeat = by_flag["heartbeat-interval"]
    election = by_flag["election-timeout"]
    if heartbeat == 0 or 5 * heartbeat > election:
        yield (
            f"--election-timeout[{election}ms] should be at least as 5 times as "
            f"--heartbeat-interval[{heartbeat}ms]"
        )
    if election > _MAX_ELECTION_MS:
        yield (
            f"--election-timeout[{election}ms] is too long, and should be set less than "
            f"{_MAX_ELECTION_MS}ms"
        )


def _bootstrap_conflicts(by_flag: Mapping[str, Any]) -> Iterator[str]:
    methods = [f"--{name}" for name in _BOOTSTRAP_METHODS if by_flag[name]]
    if len(methods) > 1:
        yield f"{' and '.join(methods)} are mutually exclusive"
    v3_flags = [f"--discovery-{name}" for name in _V3_DISCOVERY if by_flag[f"discovery-{name}"]]
    if v3_flags and (by_flag["discovery"] or by_flag["discovery-proxy"]):
        yield (
            "both v2 discovery settings (--discovery, --discovery-proxy) and v3 discovery settings "
            f"({', '.join(v3_flags)}) are set"
        )
    if bool(by_flag["discovery-token"]) != bool(by_flag["discovery-endpoints"]):
        yield "both --discovery-token and --discovery-endpoints must be set"


def _tls_conflicts(by_flag: Mapping[str, Any]) -> Iterator[str]:
    for name, needed in (
        ("strict-cert-auth", "client-cert-auth"),
        ("strict-cert-auth-deferred", "strict-cert-auth"),
        ("cert-file", "key-file"),
        ("key-file", "cert-file"),
        ("client-cert-auth", "trusted-ca-file"),
        ("peer-cert-file", "peer-key-file"),
        ("peer-key-file", "peer-cert-file"),
        ("peer-client-cert-auth", "peer-trusted-ca-file"),
    ):
        if by_flag[name] and not by_flag[needed]:
            yield f"--{name} needs --{needed}"
    if by_flag["peer-cert-allowed-cn"] and by_flag["peer-cert-allowed-hostname"]:
        yield "--peer-cert-allowed-cn and --peer-cert-allowed-hostname are mutually exclusive"


def invalid_variables(variables: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    """Yield each variable whose value keeps the server from starting, with the reason."""
    for name, option in BY_NAME.items():
        if text := variables.get(option.env):
            try:
                value = option.convert(text)
                if name in _VALUE_CHECKS:
                    _VALUE_CHECKS[name](value)
            except ValueError as error:
                yield option.env, str(error)
                continue
            if option.support is SupportLevel.REFUSED and value != option.read(option.default):
                yield option.env, "this feature is not supported"


def conflicting_variables(variables: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    """Yield a variable and a message for each rule that a new member's environment breaks.

    The settings of etcd 0.4 count. Values may have placeholders, such as `%H` or `${NAME}`: rules
    that depend on their expansion are left out.
    """
    given, _ = legacy.translate(sources.read((), variables, legacy.FLAGS))
    options = {name: BY_NAME[name] for name in given if name in BY_NAME}
    values = defaults()
    unreadable = set()
    for name, option in options.items():
        try:
            values[option.field] = option.convert(given[name].text)
        except ValueError:
            unreadable.add(name)
    # A message names all flags of its rule, which shows whether any of them is unreadable.
    messages = [
        message
        for message in _conflicts(values)
        if unreadable.isdisjoint(re.findall(_FLAG, message))
    ]
    parsed = sources.ParsedFlags(values, frozenset(option.field for option in options.values()))
    # ETCD_ADDR becomes the advertised URL, but `translate` leaves it out if it has a placeholder.
    if parsed.lacks_advertised_urls and not ("proxy" in unreadable or "ETCD_ADDR" in variables):
        messages.append(sources.ADVERTISE_REQUIRED)
    yield from _unlisted_name(variables, values["initial_cluster"])
    for message in messages:
        named = [BY_NAME[flag].env for flag in re.findall(_FLAG, message)]
        # Blame the first of the rule's variables that the user has set.
        variable = next((env for env in named if env in variables), named[0])
        yield variable, re.sub(_FLAG, lambda flag: BY_NAME[flag[1]].env, message)


def _unlisted_name(variables: Mapping[str, str], cluster: str) -> Iterator[tuple[str, str]]:
    """Yield a problem if the member's name is not in `cluster`, the value of --initial-cluster."""
    name = variables.get("ETCD_NAME", "")
    members = [member.partition("=")[0].strip() for member in cluster.split(",")]
    has_placeholder = re.search(r"[$%{<]", name + "".join(members))
    is_checkable = name and "=" in cluster and not has_placeholder
    is_proxy = variables.get("ETCD_PROXY", "off") != "off"
    if is_checkable and not is_proxy and name not in members:
        yield "ETCD_NAME", f"ETCD_INITIAL_CLUSTER has no member named {name}"
