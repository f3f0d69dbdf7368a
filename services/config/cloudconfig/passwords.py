"""Parses passwords: those of a `users` entry, and cloud-init's `password` and `chpasswd`."""

from __future__ import annotations

import re
from collections.abc import Iterator

from services.config.cloudconfig.values import Record, Report
from services.config.desired import Password
from services.lib.text.yamltext import Scalar

_HASH = re.compile(r"!{0,2}(\$[^:\s$]++\$[^:\s]+|[A-Za-z0-9./]{13})|[*!]{1,2}")
"""A value for /etc/shadow: `$id$…` or a DES hash, maybe locked with `!`, or only `*` or `!`."""
_MODERN_HASH = re.compile(r"\$(?:1|2[aby]|5|6|7|g?y)\$[^:\s$]++\$[^:\s]+")
"""Tells a hash from a password where a key can hold either."""
_RANDOM = ("R", "RANDOM")


def user_hash(record: Record, report: Report) -> str | None:
    """Return the hash in `passwd`. As on CoreOS, it is locked only if `lock_passwd` says so.

    Return None if the entry also has one of cloud-init's password keys, which `of_user` handles.
    """
    password = _hash(record, "passwd", report)
    if password is None or record.text("hashed_passwd") or record.text("plain_text_passwd"):
        return None
    return f"!{password.lstrip('!')}" if record.flag("lock_passwd") else password


def of_user(name: str, record: Record, report: Report) -> Iterator[Password]:
    """Yield the change that a user's cloud-init keys ask for. It locks the password by default."""
    hashed = _hash(record, "hashed_passwd", report)
    secret = hashed or record.text("plain_text_passwd").rstrip("\n")
    lock = record.values.get("lock_passwd")  # It is None if the entry does not say.
    if secret and _is_usable(name, secret, record.line, report):
        if lock is None:
            reason = f"the password of {name} is locked: set lock_passwd to false to allow its use"
            report.remark(record.line, reason)
        yield Password(name, secret, hashed=bool(hashed), locked=lock is not False)
    elif lock is not None and not record.text("passwd"):  # `user_hash` locks `passwd` itself.
        yield Password(name, locked=lock is True)


def top_level(config: Record, default_user: str, report: Report) -> Iterator[Password]:
    """Yield the passwords of `password` and `chpasswd`. They expire unless `expire` is false."""
    section = config.record("chpasswd")
    unclear = config.unclear_fields.get("chpasswd") or next(
        iter(section.unclear_fields.values()), None
    )
    if unclear:
        report.skip(config.line_of("chpasswd"), "the change of passwords", unclear.reason)
        return
    entries = list(_entries(section, report))
    password = config.text("password").rstrip("\n")
    if password and not entries:
        entries = [(config.line_of("password"), default_user, password, _type_of(password))]
    expired = section.values.get("expire") is not False
    for line, name, secret, kind in entries:
        if kind == "RANDOM":
            report.skip(line, f"the password of {name}", "random passwords are not supported")
        elif kind == "hash" and not _HASH.fullmatch(secret):
            report.skip(line, f"the password of {name}", "it is not a hash: add `type: text`")
        elif _is_usable(name, secret, line, report):
            yield Password(name, secret, hashed=kind == "hash", expired=expired)


def _entries(section: Record, report: Report) -> Iterator[tuple[int, str, str, str]]:
    """Yield the line, user, password and type of each entry of `chpasswd`."""
    for record in section.records("users"):
        name = record.text("name").strip()
        kind = record.text("type") or "hash"
        if record.unclear_fields or not name or kind not in ("hash", "text", "RANDOM"):
            report.skip(record.line, "an entry of chpasswd", "want name, password and type")
        else:
            yield record.line, name, record.text("password").rstrip("\n"), kind
    for item in section.texts("list"):
        report.budget.values.spend(item.text.count("\n"), item.line)
        yield from _pairs(item)


def _pairs(item: Scalar) -> Iterator[tuple[int, str, str, str]]:
    for pair in filter(str.strip, item.text.splitlines()):
        name, colon, secret = pair.partition(":")
        # Without a colon, the text may be a password, which no message may quote.
        yield item.line, name.strip() if colon else "a user", secret, _type_of(secret)


def _type_of(secret: str) -> str:
    if secret in _RANDOM:
        return "RANDOM"
    return "hash" if _MODERN_HASH.fullmatch(secret) else "text"


def _is_usable(name: str, secret: str, line: int, report: Report) -> bool:
    """Return whether a password can be passed to chpasswd, which reads lines of `user:password`."""
    if secret and not re.search(r"[\n\0]", secret) and not re.search(r"[:\s\0]|^-", name):
        return True
    report.skip(line, f"the password of {name}", "want a user name and a password of one line")
    return False


def _hash(record: Record, key: str, report: Report) -> str | None:
    password = record.text(key).strip()
    if password and not _HASH.fullmatch(password):
        advice = "generate one with: openssl passwd -6"
        report.remark(record.line_of(key), f"{key} must be a hash, not a password: {advice}")
        return None
    return password or None
