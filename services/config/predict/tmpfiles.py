"""Finds lines of tmpfiles.d(5) whose user or group does not exist."""

from __future__ import annotations

import re
from collections.abc import Iterator

from services.config.notice import Notice, about_file
from services.config.predict.accounts import is_number
from services.config.predict.setup import ProvisionedMachine

_FILE = re.compile(r"/(?:etc|run)/tmpfiles\.d/[^/]+\.conf")
_FIELD = re.compile(r"""(?:"[^"]*"|'[^']*'|\S)+""")


def check(setup: ProvisionedMachine) -> Iterator[Notice]:
    """Report each unknown owner. systemd-tmpfiles would skip such a line, and then fail."""
    accounts = setup.machine.accounts
    known = {"user": set(accounts.users), "group": set(accounts.groups)}
    declared = _declared(setup)
    for path, text in setup.texts.items():
        if not _FILE.fullmatch(path):
            continue
        for line in re.findall(r"(?m)^[ \t]*[^#\s].*", text):
            for kind, name in _named_owners(line):
                if name not in known[kind] and name not in declared:
                    message = f"{path} names the {kind} {name}, which does not exist: create it"
                    yield about_file(path, message, name)


def _named_owners(line: str) -> Iterator[tuple[str, str]]:
    """Yield ("user", NAME) and ("group", NAME) for the owners that a line gives by name."""
    # The fields are type, path, mode, user and group, as in `d /srv/app 0755 app app`. A leading
    # ":" means that the owner is set only when the path is created.
    owners = [field.strip("\"'").removeprefix(":") for field in _FIELD.findall(line)[3:5]]
    for kind, name in zip(("user", "group"), owners, strict=False):
        # "-" is the default owner, and "%" starts a specifier such as %u.
        if name not in ("", "-") and "%" not in name and not is_number(name):
            yield kind, name


def _declared(setup: ProvisionedMachine) -> set[str]:
    """Return all words in the config's files for systemd-sysusers.

    That program runs before systemd-tmpfiles, so an account that these files name will exist.
    """
    texts = (text for path, text in setup.texts.items() if "/sysusers.d/" in path)
    return {word for text in texts for word in text.split()}
