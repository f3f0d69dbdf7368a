"""The pam_exec(8) helper that accepts a one-time token in place of a password.

It reads the password from standard input, and exits with status 0 only for a valid token.
"""

from __future__ import annotations

import os
import sys
import syslog
from collections.abc import Mapping

from services.console.login.tokens import Tokens

_MAX_PASSWORD_BYTES = 512


def authenticate(environment: Mapping[str, str], password: bytes, tokens: Tokens) -> bool:
    """Return whether the password is a valid token of the user in PAM's environment."""
    if environment.get("PAM_TYPE") != "auth" or "PAM_USER" not in environment:
        return False
    # Some versions of pam_exec write the terminating NUL.
    return tokens.redeem(environment["PAM_USER"], password.removesuffix(b"\0"))


def main() -> int:
    """Check the password on standard input, and return the exit status."""
    if not authenticate(os.environ, sys.stdin.buffer.read(_MAX_PASSWORD_BYTES), Tokens()):
        return 1
    user = os.environ["PAM_USER"]
    peer = os.environ.get("PAM_RHOST") or "an unknown address"
    syslog.openlog("console", facility=syslog.LOG_AUTHPRIV)
    syslog.syslog(syslog.LOG_INFO, f"accepted a one-time token for {user} from {peer}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
