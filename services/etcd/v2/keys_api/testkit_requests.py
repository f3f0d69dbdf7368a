"""Seeded random `/v2/keys` requests, valid and malformed, for the differential test."""

from __future__ import annotations

from dataclasses import dataclass
from random import Random

from services.etcd.v2.testkit import FORM

NAMES = ("a", "b", "_h")
"""Most paths consist of these names, so that requests often meet the same nodes."""
ODD_NAMES = ("a.b", "a-", "%C3%A9", "%FF", "x%20y", "a+b", "%3C%26%22", "%00", "a%2Fb", "...")
_VALUES = ("", "1", "2", "a+b", "%3Cp%3E%26", "%22%5C%0A%09%01%7F", "%E2%80%A8%F0%9F%98%80")
_ODD_VALUES = ("%FF%C3", "%ED%A0%80", "a=b", "\\x41", "%5Cx41", "x" * 3000)
_TRUE = ("true", "true", "true", "1", "T", "True")
_JUNK = ("", "x", "-1", "+1", "1.5", "0x10", "yes", "tRUE", "0", "false", "18446744073709551616")
_BROKEN = ("%", "a=%4", "%zz=1", "%=1", "a=%=1", "a=%%41", "a=%\xff", "a;b", "&&", "=", "%64ir=1")
_PARAMETERS = (
    *("value", "ttl", "dir", "prevValue", "prevIndex", "prevExist", "recursive", "sorted"),
    *("wait", "waitIndex", "stream", "quorum", "refresh", "noValueOnSuccess", "Value"),
)
_FORM_TYPE = FORM["Content-Type"]
_CONTENT_TYPES = (
    *("", "text/plain", "application/json", "multipart/form-data; boundary=x", "text"),
    *("a/", "/b", "a b", "a/b c", "a/b; c", "a/b; c=1; C=2", 'a/b; c="', _FORM_TYPE.upper()),
    *(f"{_FORM_TYPE}{rest}" for rest in (";", "; charset=UTF-8", ' ; a="b;\\"" ;', "; =", ",x")),
)


@dataclass(frozen=True, slots=True)
class Request:
    """A request. Its text is sent as Latin-1."""

    method: str
    target: str
    body: str = ""
    content_type: str = _FORM_TYPE


def random_request(rng: Random, first_index: int, index: int) -> Request:
    """Return a request whose indexes lie between `first_index` and just after `index`."""
    near = str(rng.randint(rng.choice((first_index, max(first_index, index - 3))), index + 1))
    method, fields = _operation(rng, near)
    while rng.random() < 0.12:
        fields.append(f"{rng.choice(_PARAMETERS)}={rng.choice((*_JUNK, 'true'))}")
    if rng.random() < 0.04:
        fields.append(rng.choice(_BROKEN))
    if rng.random() < 0.02:
        method = rng.choice(("HEAD", "OPTIONS", "PATCH", "get", "GET", "PUT", "DELETE"))
    # The two servers would expire such a node at different moments.
    fields = [field for field in fields if field != "ttl=0"]
    rng.shuffle(fields)
    in_query = rng.randint(0, len(fields)) if method in ("PUT", "POST") else len(fields)
    query = "&".join(fields[:in_query])
    body = "&".join(fields[in_query:])
    content_type = rng.choice(_CONTENT_TYPES) if rng.random() < 0.05 else _FORM_TYPE
    target = f"/v2/keys{_path(rng)}" + (f"?{query}" if query else "")
    return Request(method, target, body, content_type)


def _operation(rng: Random, index: str) -> tuple[str, list[str]]:
    value = rng.choice(_VALUES if rng.random() < 0.9 else _ODD_VALUES)
    ttl = rng.choice(("", "1000", "5000", "05000"))
    yes = rng.choice(_TRUE)
    compares = {f"prevValue={rng.choice(_VALUES[1:4])}": 0.15, f"prevIndex={index}": 0.15}
    creates = {f"value={value}": 0.9, f"ttl={ttl}": 0.25, f"dir={yes}": 0.2}
    exists = f"prevExist={rng.choice(('true', 'false'))}"
    recursive = f"recursive={yes}"
    operations: tuple[tuple[int, str, dict[str, float]], ...] = (
        (20, "GET", {recursive: 0.5, "sorted=true": 0.7, "quorum=true": 0.2}),
        (2, "HEAD", {recursive: 0.5}),
        (8, "GET", {"wait=true": 1, recursive: 0.5, f"waitIndex={index}": 0.6, "stream=1": 0.3}),
        (35, "PUT", {**creates, **compares, exists: 0.3, "noValueOnSuccess=true": 0.05}),
        (6, "PUT", {"refresh=true": 1, "ttl=3000": 0.9, "dir=true": 0.2, exists: 0.5, **compares}),
        (6, "POST", {**creates, "noValueOnSuccess=true": 0.05}),
        (18, "DELETE", {recursive: 0.35, "dir=true": 0.3, **compares}),
    )
    _, method, chances = rng.choices(operations, [weight for weight, _, _ in operations])[0]
    return method, [field for field, chance in chances.items() if rng.random() < chance]


def _path(rng: Random) -> str:
    depth = rng.choices((0, 1, 2, 3), (1, 8, 8, 3))[0]
    names = [rng.choice(NAMES if rng.random() < 0.93 else ODD_NAMES) for _ in range(depth)]
    if rng.random() < 0.08:
        names.append("")
    if rng.random() < 0.02:
        names.insert(rng.randint(0, len(names)), rng.choice(("", ".", "..", "%2e%2E")))
    return "".join(f"/{name}" for name in names)
