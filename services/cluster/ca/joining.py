"""The client with which machines join, and machines and people renew their certificates.

Its calls block. It presents no client certificate, because an expired one would fail the handshake.
A machine joins with the secret of a join token, and renews with a `proof`, which is a secret
derived from its private key. A secret is sent only to a server whose certificate has been verified.

A machine that joins has no CA yet, only the CA's fingerprint in its token. It fetches the cluster's
`Trust` record (the CAs and the members' addresses) without verifying the server, picks the CA with
that fingerprint, and verifies the server against that CA in a second connection.
"""

from __future__ import annotations

import socket
import ssl
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import Any, TypeVar

from services.cluster.ca import certificate, proof
from services.cluster.ca.records import Trust
from services.cluster.ca.token import Token, fingerprints
from services.fleet.client import wire
from services.fleet.client.errors import ApiError
from services.lib.errors import StrakeError
from services.lib.http.http1 import read_response
from services.lib.http.tls import client_context
from services.lib.machine.identity import API_PORT

Json = dict[str, Any]
T = TypeVar("T")
Dial = Callable[[str], socket.socket]
"""Connects to the API of the member with an address. Raises OSError."""

NOT_ENROLLED, REVOKED = 403, 410
"""The HTTP statuses for a token or key that the cluster refuses, and for an evicted machine."""
_CONNECT_TIMEOUT_S = 5.0
_ANSWER_TIMEOUT_S = 60.0
_MAX_ANSWER_BYTES = 1 << 20
_NOTABLE_SKEW_S = 30
_UNKNOWN_ISSUER = (2, 19, 20, 21)
"""OpenSSL's verification errors for a certificate from a CA that is not trusted."""


class JoinError(StrakeError):
    """No member admitted the client. `status` is the HTTP status, or 0 if there was no answer."""

    def __init__(self, message: str, hint: str = "", status: int = 0) -> None:
        super().__init__(message, hint)
        self.status = status

    @property
    def permanent(self) -> bool:
        """Whether another attempt with the same credentials is pointless."""
        return self.status in (400, NOT_ENROLLED, REVOKED)


class _OtherCa(JoinError):
    """A server's certificate is from an unknown CA. The other members are still worth trying."""


@dataclass(frozen=True, slots=True)
class Admission:
    """A member's answer."""

    certificate: str
    """Empty if the client only asked whether it still belongs to the cluster."""
    trust: Trust
    settings: Json
    """The cluster's `name` and `certificate_lifetime`, and the token's `metadata`."""
    skew: float
    """How far the member's clock is ahead of this machine's, in seconds."""

    @property
    def bundle(self) -> str:
        return self.trust.bundle

    @property
    def members(self) -> tuple[str, ...]:
        return self.trust.members


def dial_member(address: str) -> socket.socket:
    return socket.create_connection((address, API_PORT), _CONNECT_TIMEOUT_S)


def join(
    token: Token, machine_id: str, key_pem: bytes, public_key_pem: str, dial: Dial = dial_member
) -> Admission:
    """Join through the first of the token's members that answers. Raises JoinError."""
    request = {
        "token": token.id,
        "secret": token.secret,
        "machineID": machine_id,
        "hostname": socket.gethostname(),
        "publicKey": public_key_pem,
        "proof": proof.secret(key_pem),
    }

    def attempt(member: _Member) -> Admission:
        trust = member.unverified_trust()
        if pinned := fingerprints(trust.bundle).get(token.ca_fingerprint):
            return member.admission("join", request, pinned)
        raise _OtherCa(
            f"{member.address} does not have the CA that the join token names",
            "the token is for another cluster, or the CA has been rotated since: get a new one "
            "with `fleetctl token create`",
        )

    return _first_answer(token.members, dial, attempt)


def renew(
    members: Sequence[str],
    name: str,
    key_pem: bytes,
    bundle: str,
    successor: Callable[[str, str], str],
    *,
    issue: bool = True,
    dial: Dial = dial_member,
) -> Admission:
    """Obtain a new certificate for the common name `name`. Raises JoinError.

    Args:
        bundle: the CAs that the client trusts.
        successor: is called if a member's CA is not in `bundle`, as when the client has missed a
            rotation. It gets `bundle` and the member's list of later CAs, and returns the later CAs
            that the client can trust. For example, `bundle` has A, and the list has B signed by A,
            and C signed by B. The signatures lead from A to C, so the client can trust C.
        issue: if false, only ask whether the client still belongs to the cluster.
    """
    request = {"name": name, "proof": proof.secret(key_pem), "issue": issue}

    def attempt(member: _Member) -> Admission:
        try:
            return member.admission("renew", request, bundle)
        except _OtherCa:
            succession = member.unverified_trust().succession
            later_cas = successor(bundle, succession) if succession else ""
            if not later_cas:
                raise
        return member.admission("renew", request, later_cas)

    return _first_answer(members, dial, attempt)


def _first_answer(members: Sequence[str], dial: Dial, attempt: Callable[[_Member], T]) -> T:
    """Try `attempt` on one member after another, and return its first result. Raises JoinError.

    A permanent refusal ends the attempts at once. If every member has an unknown CA, the error is
    permanent too. Otherwise the most informative of the errors is raised.
    """
    errors = []
    for address in members:
        try:
            return attempt(_Member(address, dial))
        except ValueError:
            errors.append(JoinError(f"{address} sent an invalid answer"))
        except JoinError as error:
            if error.permanent:
                raise
            errors.append(error)
    if errors and all(isinstance(error, _OtherCa) for error in errors):
        raise JoinError(errors[0].message, errors[0].hint, status=400)
    # A member's answer says more than a failure to reach another member, which has the status 0.
    # Among errors with the same status, one with a hint is preferred.
    raise max(
        errors,
        key=lambda error: (error.status, bool(error.hint)),
        default=JoinError("no member's address is known"),
    )


@dataclass(frozen=True, slots=True)
class _Member:
    """A member's API. The methods raise JoinError, or ValueError for an invalid answer."""

    address: str
    dial: Dial

    def unverified_trust(self) -> Trust:
        return Trust.from_json(self._post("hello", {}, cas="").get("trust"))

    def admission(self, path: str, request: Json, cas: str) -> Admission:
        """Ask to join or to renew, after verifying the server against the PEM bundle `cas`."""
        answer = self._post(path, request, cas)
        issued = str(answer.get("certificate", ""))
        settings = answer.get("settings")
        trust = Trust.from_json(answer.get("trust"))
        if not (isinstance(settings, dict) and trust.cas):
            raise ValueError("incomplete")
        if request.get("issue", True):
            certificate.read(issued)  # This raises ValueError unless it is a certificate.
        return Admission(issued, trust, settings, _skew(answer))

    def _post(self, path: str, request: Json, cas: str) -> Json:
        """Send a request. Without `cas`, the server is not verified."""
        deadline = time.monotonic() + _ANSWER_TIMEOUT_S
        with self._connect(cas) as sock:
            sock.settimeout(_ANSWER_TIMEOUT_S if cas else _CONNECT_TIMEOUT_S * 2)
            sock.sendall(wire.request("POST", f"cluster/{path}", request, {"Connection": "close"}))
            response = read_response(sock, _MAX_ANSWER_BYTES, lambda: time.monotonic() > deadline)
        try:
            return wire.decode(wire.checked(response).body)
        except ApiError as error:
            if not cas:  # Anybody could have sent this, so it must not make the client give up.
                raise JoinError(f"{self.address} is not ready: status {error.code}") from None
            if "error" not in wire.decode(response.body):
                raise ValueError("not a response of the API") from None
            raise JoinError(f"{self.address}: {error.message}", error.hint, error.code) from None

    @contextmanager
    def _connect(self, cas: str) -> Iterator[socket.socket]:
        try:
            context = client_context(only_cas=cas) if cas else client_context(verify=False)
            with (
                self.dial(self.address) as plain,
                context.wrap_socket(plain, server_hostname=self.address) as sock,
            ):
                yield sock
        except ssl.SSLCertVerificationError as error:
            message = f"cannot verify the certificate of {self.address}: {error.verify_message}"
            if error.verify_code in _UNKNOWN_ISSUER:
                raise _OtherCa(message, "check that it is a member of this cluster") from error
            raise JoinError(message, self._clock_hint()) from error
        except OSError as error:
            reason = error.strerror or str(error)
            raise JoinError(f"cannot reach the API of {self.address}: {reason}") from error

    def _clock_hint(self) -> str:
        """Return a hint if the clocks differ enough to explain an invalid certificate, or ""."""
        with suppress(JoinError, ValueError):
            skew = _skew(self._post("hello", {}, cas=""))
            if abs(skew) >= _NOTABLE_SKEW_S:
                direction = "behind" if skew > 0 else "ahead of"
                return f"this machine's clock is {abs(skew):.0f} s {direction} that member's"
        return ""


def _skew(answer: Json) -> float:
    member_time = answer.get("time")
    if not isinstance(member_time, float):
        raise ValueError("no time")
    return member_time - time.time()
