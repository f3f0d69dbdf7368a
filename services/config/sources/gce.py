"""Google Compute Engine: one question gives all metadata of the machine and its project.

Keys are lines `USER:KEY`, and Google makes each of these users an administrator; here they all
log in as `core`. Keys that `gcloud` makes have an end, which sshd watches over. The project's keys
count unless the machine blocks them, and none where its owners chose OS Login in their place.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from services.config.sources.client import Conversation, Request
from services.config.sources.decoding import at, document, from_base64, is_on, word, words
from services.config.sources.metadata import Metadata, host_name, known, valid_keys

_ALL = "computeMetadata/v1/?recursive=true&alt=json"
_HEADERS = {"Metadata-Flavor": "Google"}
_TEMPORARY = re.compile(r"(.*\S)\s+google-ssh(?:\s+(.*))?")


def conversation() -> Conversation:
    """Asks once, recursively."""
    notes: list[str] = []
    found = document((yield Request(_ALL, headers=_HEADERS)), notes)
    port = at(found, "instance", "networkInterfaces", 0)
    keys, wrong = valid_keys(_keys(found, notes))
    return Metadata(
        platform="gce",
        user_data=_user_data(at(found, "instance", "attributes"), notes),
        hostname=host_name(word(found, "instance", "hostname")),
        keys=keys,
        addresses=known(
            private_ipv4=word(port, "ip"),
            public_ipv4=word(port, "accessConfigs", 0, "externalIp"),
            public_ipv6=word(port, "ipv6s", 0),
        ),
        notes=(*notes, *wrong),
    )


def _user_data(attributes: object, notes: list[str]) -> bytes | None:
    data = at(attributes, "user-data")
    if not isinstance(data, str) or not data:
        return None
    encoded = word(attributes, "user-data-encoding") == "base64"
    return from_base64(data, notes) if encoded else data.encode()


def _keys(found: object, notes: list[str]) -> Iterator[str]:
    instance, project = (at(found, level, "attributes") for level in ("instance", "project"))
    if is_on(instance if at(instance, "enable-oslogin") else project, "enable-oslogin"):
        notes.append(
            "OS Login is on, which this system does not know: SSH keys of the metadata count"
            " again with enable-oslogin=FALSE on the instance"
        )
        return
    # An instance's sshKeys are the old way to block those of its project.
    lines = words(instance, "ssh-keys") + words(instance, "sshKeys")
    if not is_on(instance, "block-project-ssh-keys") and not at(instance, "sshKeys"):
        lines += words(project, "ssh-keys") + words(project, "sshKeys")
    for line in filter(str.strip, lines):
        user, colon, key = line.partition(":")
        if not colon or " " in user.strip():
            notes.append(f"no USER:KEY: {line[:40]}")
        elif temporary := _TEMPORARY.fullmatch(key.strip()):
            yield from _limited(temporary[1], temporary[2] or "", notes)
        else:
            yield key


def _limited(key: str, terms: str, notes: list[str]) -> Iterator[str]:
    """A key that ends; `terms` are `{"userName": …, "expireOn": …}`."""
    from datetime import UTC, datetime  # only who uses such keys waits for it

    try:
        end = datetime.fromisoformat(word(document(terms.encode(), notes), "expireOn"))
    except ValueError:
        notes.append(f"a key whose end is not known is left out: {terms[:80]}")
        return
    yield f'expiry-time="{end.astimezone(UTC):%Y%m%d%H%M%S}Z" {key}'
