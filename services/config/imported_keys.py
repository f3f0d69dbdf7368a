"""Downloads the SSH keys that a cloud-config imports from GitHub, Launchpad or another URL."""

from __future__ import annotations

from dataclasses import replace

from services.config.apply.accounts import KeyStore
from services.config.desired import Remote, User
from services.config.downloads import Fetch
from services.config.errors import ConfigError
from services.config.machine import MachineView
from services.config.sources.decoding import as_text, get_list, get_str, parse_json
from services.config.sources.metadata import valid_keys
from services.lib.text.redaction import redact_url

_MAX_BYTES = 1 << 20


def with_imported_keys(
    user: User, fetch: Fetch, machine: MachineView, store: KeyStore
) -> tuple[User, list[str]]:
    """Return the user with the keys from `key_urls`, and the problems.

    If a download fails, the keys of the previous boot are kept.
    """
    lines: list[str] = []
    problems: list[str] = []
    for url in user.key_urls:
        try:
            data = fetch(Remote(url, max_bytes=_MAX_BYTES))
        except ConfigError as error:
            problems.append(error.message)
            continue
        if as_text(data).startswith("["):  # GitHub's API: `[{"key": "ssh-ed25519 AAAA..."}]`
            lines += [get_str(entry, "key") for entry in get_list(parse_json(data, problems))]
            continue
        listed, _ = valid_keys(as_text(data).splitlines())
        lines += listed
        if not listed and data.strip():
            problems.append(f"{redact_url(url)} lists no SSH keys")
    stored = f"{store.directory}/{user.name}"
    if problems and machine.node(stored):
        lines += machine.content(stored).decode().splitlines()
    imported, _ = valid_keys(lines)
    user = replace(user, keys=(*user.keys, *imported))
    return user, [f"keys of {user.name}: {problem}" for problem in problems]
