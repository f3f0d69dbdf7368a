"""Role-based access control by bearer token or client certificate.

The access file has one rule per line, and `#` starts a comment:

    admin     certificate  alice
    operator  token        3f0c2b…
    viewer    anyone

Clients on the Unix socket are always admins; the socket's file mode restricts access. Without an
access file, all TCP clients are admins too, as in fleet 1.0, except in a secure cluster.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from enum import IntEnum
from hashlib import sha256
from pathlib import Path

from services.lib.errors import StrakeError
from services.lib.text import textfile
from services.lib.transport.peer import Peer

_TCP = re.compile(r".+:\d+")
_FIELD_COUNTS = {"anyone": 2, "certificate": 3, "token": 3}
"""The number of fields in each kind of rule."""


class AccessError(StrakeError):
    """The access file is unreadable or invalid."""


class Role(IntEnum):
    """An access level. Each role includes the permissions of the lower roles."""

    NONE = 0
    VIEWER = 1
    """May read the cluster state."""
    OPERATOR = 2
    """May also create, change and destroy units."""
    ADMIN = 3
    """May also change machines and rebalance the cluster."""


@dataclass(frozen=True, slots=True)
class Access:
    """The roles granted to anonymous clients, client certificates and tokens."""

    anyone: Role = Role.ADMIN
    certificates: dict[str, Role] = field(default_factory=dict)
    """Keyed by the certificate's common name."""
    tokens: dict[str, Role] = field(default_factory=dict)
    """Keyed by the token's SHA-256 in hexadecimal."""

    def role(self, peer: Peer, authorization: str) -> Role:
        """Return the highest role granted to a peer, given its `Authorization` header."""
        if not is_tcp(peer):
            return Role.ADMIN
        by_certificate = self.certificates.get(peer.common_name, Role.NONE)
        return max(self.anyone, by_certificate, self.token_role(authorization))

    def warnings(self, *, in_cluster: bool) -> list[str]:
        """Describe the rules that look like a restriction, but are not in force."""
        limited = {f"the certificate {name}": role for name, role in self.certificates.items()}
        if self.tokens:
            limited["a token"] = min(self.tokens.values())
        warnings = [
            f"access_file limits {who} to {role.name.lower()}, but anyone is"
            f" {self.anyone.name.lower()}"
            for who, role in limited.items()
            if role < self.anyone
        ]
        if in_cluster and self.certificates:
            warnings.append(
                "access_file's certificates do not count on port 49153: use `fleetctl user`"
            )
        return warnings

    def token_role(self, authorization: str) -> Role:
        """Return the role of the token in an `Authorization` header."""
        scheme, _, token = authorization.partition(" ")
        bearer = token.strip() if scheme.lower() == "bearer" else ""
        return self.tokens.get(sha256(bearer.encode()).hexdigest(), Role.NONE)


def is_tcp(peer: Peer) -> bool:
    """Return whether a client is connected over TCP, and not to a Unix socket."""
    return _TCP.fullmatch(peer.address) is not None


def read(path: Path) -> Access:
    """Parse an access file. Raises AccessError."""
    access = Access(Role.NONE)
    anyone = Role.NONE
    roles = {role.name.lower(): role for role in Role if role is not Role.NONE}
    for line_number, line in enumerate(textfile.read(path, AccessError).splitlines(), 1):
        fields = line.partition("#")[0].split()
        if not fields:
            continue
        role = roles.get(fields[0].lower())
        kind = fields[1].lower() if len(fields) > 1 else ""
        if role is None or len(fields) != _FIELD_COUNTS.get(kind):
            raise AccessError(
                f"{path}: line {line_number} is not a valid rule",
                f"expected one of {', '.join(roles)}, followed by "
                "anyone, certificate NAME, or token TOKEN",
            )
        if kind == "certificate":
            access.certificates[fields[2]] = role
        elif kind == "token":
            access.tokens[sha256(fields[2].encode()).hexdigest()] = role
        else:
            anyone = role
    return Access(anyone, access.certificates, access.tokens)
