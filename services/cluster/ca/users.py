"""The routes that give people certificates, list them and revoke them.

A person's `Enrollment` stores the role, the public key, and in `proof` the hash of the secret with
which the certificate is renewed. That secret is derived from the private key.
"""

from __future__ import annotations

import re
import time
from dataclasses import replace

from services.cluster.ca import admission, records, wire
from services.cluster.ca.member import Member
from services.cluster.ca.records import USER_ROLES, Enrollment, Trust
from services.fleet.api.routes import Json, Request, RequestError, no_content, reply
from services.lib.machine.identity import ADMIN_NAME
from services.lib.transport.http import HttpResponse

_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.@-]{0,58}")
"""At most 59 characters, so that `user:NAME` fits the 64 of a certificate's common name."""
_PROOF_DIGEST = re.compile(r"[0-9a-f]{64}")


async def add(member: Member, request: Request) -> HttpResponse:
    """Enroll a person, and issue a certificate.

    etcd knows a certificate only by its name. Suppose that alice was revoked, and is added again
    with a new key while her old certificate has not expired: the old certificate would work again.
    So the name alice is refused until that certificate is no longer valid.

    `root` is the exception, because the administrator cannot switch to another name. Its new key is
    accepted, and `earlierCertificateValid` in the response says that the old one still works.
    """
    name = request.name
    fields = request.json()
    now = time.time()
    role = fields.get("role")
    proof_hash = str(fields.get("proofDigest"))
    ttl = wire.count(fields, "ttl", 0)
    key = records.USERS + name
    if not _NAME.fullmatch(name):
        hint = "use up to 59 letters, digits, dots, dashes, underscores and @"
        raise RequestError(400, f"{name!r} is not a valid user name", hint)
    if role not in USER_ROLES:
        raise RequestError(400, f"the role must be one of {', '.join(USER_ROLES)}")
    if name == ADMIN_NAME and role != "admin":
        raise RequestError(400, f"{ADMIN_NAME} always has the role admin")
    if not _PROOF_DIGEST.fullmatch(proof_hash):
        raise RequestError(400, "the field proofDigest is missing or invalid")
    enrollment = Enrollment(
        role, str(fields.get("publicKey")), proof_hash, until=now + ttl if ttl else 0.0
    )
    common_name = records.user_common_name(name)
    async for state in member.attempts(key, records.TRUST):
        previous = state.users.get(name)
        other_key_is_valid = (
            previous
            and previous.proof != proof_hash
            and previous.has_valid_certificate(state.trust, now)
        )
        if previous and other_key_is_valid and name != ADMIN_NAME:
            until = wire.timestamp(previous.expires)
            raise RequestError(
                409,
                f"a certificate for {name} exists and is valid until {until}",
                "choose another name; a revoked name is free again after `fleetctl rotate-ca`",
            )
        issued, enrollment = await member.issue(
            common_name, enrollment, admission.user_lifetime(enrollment, now)
        )
        if await records.commit(member.store, state.change({key: enrollment})):
            break
    await member.update_etcd_user(common_name)
    credentials = {"certificate": issued, "ca": state.trust.bundle, "members": state.trust.members}
    notes = {"cluster": member.identity.name, "earlierCertificateValid": bool(other_key_is_valid)}
    return reply(_describe(name, enrollment, state.trust, now) | credentials | notes, 201)


async def list_all(member: Member, _request: Request) -> HttpResponse:
    """List the enrolled users."""
    state = await records.read(member.store)
    now = time.time()
    found = sorted(state.users.items())
    return reply({"users": [_describe(name, user, state.trust, now) for name, user in found]})


async def revoke(member: Member, request: Request) -> HttpResponse:
    """Revoke a user's access."""
    name = request.name
    key = records.USERS + request.name
    if name == ADMIN_NAME:
        hint = f"to replace its key, run `fleetctl user add {name}` and then `fleetctl rotate-ca`"
        raise RequestError(400, f"{name} cannot be revoked, because the members use it too", hint)
    async for state in member.attempts(key):
        if (user := state.users.get(name)) is None:
            raise RequestError(404, f"there is no user {name}", "see `fleetctl user list`")
        revoked = replace(user, revoked=user.revoked or time.time())
        if await records.commit(member.store, state.change({key: revoked})):
            break
    await member.update_etcd_user(records.user_common_name(name))
    await member.directory.await_revocation(records.user_common_name(name))
    return no_content()


def _describe(name: str, user: Enrollment, trust: Trust, now: float) -> Json:
    if user.revoked:
        state = "revoked"
    elif user.expires <= now:
        state = "expired"
    elif user.issuer in trust.cas:
        state = "valid"
    else:  # The CA that signed the certificate has been rotated out.
        state = "needs renewal"
    return {
        "name": name,
        "role": user.role,
        "state": state,
        "expires": wire.timestamp(user.expires),
    }
