"""The Google Compute Engine provider. One request returns all instance and project metadata.

SSH keys are `USER:KEY` lines. Google makes each of these users an administrator; here, all keys are
installed for `core`. Keys from `gcloud` have an expiry time, which sshd enforces. Project keys are
used unless the instance blocks them. No keys are used if OS Login is enabled.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterator
from datetime import UTC, datetime

from services.config.sources.client import Provider, Request
from services.config.sources.decoding import (
    from_base64,
    get_list,
    get_str,
    get_strings,
    is_true,
    lookup,
    parse_json,
)
from services.config.sources.metadata import (
    Metadata,
    nonempty_addresses,
    valid_hostname,
    valid_keys,
)

_ALL = "computeMetadata/v1/?recursive=true&alt=json"
_HEADERS = {"Metadata-Flavor": "Google"}
ALIASES = "ipAliases"
_ROUTED = (ALIASES, "forwardedIps", "forwardedIpv6s", "targetInstanceIps")
"""The lists of an interface with addresses that Google delivers to it without translation."""
_TEMPORARY = re.compile(r"(.*\S)\s+google-ssh(?:\s+(.*))?")
"""A key from `gcloud`: `KEY google-ssh DETAILS`, where the details hold the expiry time."""


def provider() -> Provider:
    """Request all metadata recursively."""
    notes: list[str] = []
    document = parse_json((yield Request(_ALL, headers=_HEADERS)), notes)
    if document is None and not notes:
        notes.append("the metadata service returned no metadata")
    interface = lookup(document, "instance", "networkInterfaces", 0)
    keys, key_notes = valid_keys(_keys(document, notes))
    local_routes = dict(_local_routes(document, notes))
    return Metadata(
        platform="gce",
        instance_id=get_str(document, "instance", "id"),
        user_data=_user_data(lookup(document, "instance", "attributes"), notes),
        hostname=valid_hostname(get_str(document, "instance", "hostname")),
        keys=keys,
        local_routes=local_routes,
        # A response that is missing or damaged does not mean that all keys have been removed.
        complete=lookup(document, "instance") is not None,
        addresses=nonempty_addresses(
            private_ipv4=get_str(interface, "ip"),
            public_ipv4=get_str(interface, "accessConfigs", 0, "externalIp"),
            public_ipv6=get_str(interface, "ipv6s", 0),
        ),
        notes=(*notes, *key_notes),
    )


def _local_routes(document: object, notes: list[str]) -> Iterator[tuple[str, str]]:
    for interface in get_list(document, "instance", "networkInterfaces"):
        for name in _ROUTED:
            for text in get_strings(interface, name):
                try:
                    yield str(ipaddress.ip_network(text.strip(), strict=False)), name
                except ValueError as error:
                    notes.append(f"an item of {name} is ignored: {error}")


def _user_data(attributes: object, notes: list[str]) -> bytes | None:
    data = lookup(attributes, "user-data")
    if not isinstance(data, str) or not data:
        return None
    encoded = get_str(attributes, "user-data-encoding") == "base64"
    return from_base64(data, notes) if encoded else data.encode()


def _keys(document: object, notes: list[str]) -> Iterator[str]:
    instance, project = (lookup(document, level, "attributes") for level in ("instance", "project"))
    decides_os_login = instance if lookup(instance, "enable-oslogin") else project
    if is_true(decides_os_login, "enable-oslogin"):
        notes.append(
            "OS Login is enabled but not supported: set enable-oslogin=FALSE on the instance to"
            " use the SSH keys from the metadata"
        )
        return
    # The deprecated `sshKeys` attribute of an instance also blocks project keys.
    lines = get_strings(instance, "ssh-keys") + get_strings(instance, "sshKeys")
    if not is_true(instance, "block-project-ssh-keys") and not lookup(instance, "sshKeys"):
        lines += get_strings(project, "ssh-keys") + get_strings(project, "sshKeys")
    for line in filter(str.strip, lines):
        yield from _key_in(line, notes)


def _key_in(line: str, notes: list[str]) -> Iterator[str]:
    user, colon, key = line.partition(":")
    if not colon or " " in user.strip():
        notes.append(f"not in the format USER:KEY: {line[:40]}")
    elif temporary := _TEMPORARY.fullmatch(key.strip()):
        yield from _with_expiry(temporary[1], temporary[2] or "", notes)
    else:
        yield key


def _with_expiry(key: str, details: str, notes: list[str]) -> Iterator[str]:
    """Yield a key with sshd's `expiry-time`. `details` is `{"userName": …, "expireOn": …}`."""
    try:
        expiry = datetime.fromisoformat(get_str(parse_json(details.encode(), notes), "expireOn"))
    except ValueError:
        notes.append(f"skipped a key without a valid expiry time: {details[:80]}")
        return
    yield f'expiry-time="{expiry.astimezone(UTC):%Y%m%d%H%M%S}Z" {key}'
