"""`strakectl console`: print a link that logs in to the web console once."""

from __future__ import annotations

import argparse
import json
import os
import pwd
import sys
import syslog
from collections.abc import Sequence
from pathlib import Path

from services.console.login import link
from services.console.login.tokens import LIFETIME_S, Tokens
from services.lib import proc
from services.lib.cli.exits import report_errors
from services.lib.errors import StrakeError
from services.lib.systemd import systemctl

_SOCKET = "cockpit.socket"
_CONFIG = Path("/etc/cockpit/cockpit.conf")


class LoginError(StrakeError):
    """No login link can be issued."""


@report_errors()
def main(argv: Sequence[str] | None = None) -> int:
    """Run the command and return its exit status."""
    parser = argparse.ArgumentParser(
        prog="strakectl console", description="Print a link that logs in to the web console once."
    )
    parser.add_argument("--user", help="the account to log in as (default: the caller of sudo)")
    parser.add_argument("--address", help="the name or address of this machine in the link")
    parser.add_argument("--json", action="store_true", help="print a JSON object")
    options = parser.parse_args(argv)
    if os.geteuid() != 0:
        raise LoginError(
            "only root can issue a login link", "use sudo", command="sudo strakectl console"
        )
    user = account(options.user, os.environ.get("SUDO_USER"))
    listener = _listener()
    host = options.address or listener.address or _own_address()
    config = _CONFIG.read_text(errors="replace") if _CONFIG.exists() else ""
    path = link.login_path(user, _issue(user), link.setting(config, "UrlRoot"))
    configured_origin = "" if options.address else link.origin(config)
    url = (configured_origin or f"https://{link.authority(host, listener.port)}") + path
    if options.json:
        report = {"url": url, "path": path, "local": listener.local, "user": user}
        print(json.dumps({**report, "expires_in": LIFETIME_S}, indent=2))
    else:
        print(
            f"This link logs in as {user} once, within {LIFETIME_S // 60} minutes:", file=sys.stderr
        )
        print(url)
    return 0


def account(chosen: str | None, caller: str | None) -> str:
    """Return the account to log in as: the chosen one, else the caller of sudo, else core.

    Raises:
        LoginError: the account does not exist, or is root.
    """
    default = caller if caller and caller != "root" else "core"
    name = default if chosen is None else chosen
    try:
        entry = pwd.getpwnam(name)
    except (KeyError, ValueError):
        raise LoginError(f"there is no user {name!r}", "choose an account with --user") from None
    if entry.pw_uid == 0:
        raise LoginError(
            f"{name} cannot log in to the web console", "choose an account that can use sudo"
        )
    return entry.pw_name


def _listener() -> link.Listener:
    if _property("ActiveState") != "active":
        raise LoginError(
            f"the web console is not listening: {_SOCKET} is not active",
            "see why",
            command=f"systemctl status {_SOCKET}",
        )
    listener = link.listener(_property("Listen"))
    if listener is None:
        raise LoginError(
            f"{_SOCKET} has no TCP port", "see its settings", command=f"systemctl cat {_SOCKET}"
        )
    return listener


def _property(name: str) -> str:
    return systemctl.value(_SOCKET, name)


def _own_address() -> str:
    addresses = proc.run(["hostname", "--all-ip-addresses"], check=False).text.split()
    return addresses[0] if addresses else "localhost"


def _issue(user: str) -> str:
    try:
        token = Tokens().issue(user)
    except OSError as error:
        raise LoginError(f"cannot store the token in {error.filename}: {error.strerror}") from error
    syslog.openlog("console", facility=syslog.LOG_AUTHPRIV)
    caller = os.environ.get("SUDO_USER", "root")
    syslog.syslog(syslog.LOG_INFO, f"{caller} issued a one-time token for {user}")
    return token


if __name__ == "__main__":
    sys.exit(main())
