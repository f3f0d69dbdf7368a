"""Renewing the certificate and the CA file with which fleetctl connects to a secure cluster."""

from __future__ import annotations

import socket
from contextlib import ExitStack
from pathlib import Path
from urllib.parse import urlsplit

from services.cluster.ca import certificate, joining, records, signing, token
from services.cluster.ca.joining import Admission
from services.cluster.ca.records import Trust
from services.cluster.ctl import arguments
from services.fleet.client import endpoint
from services.fleet.client.errors import ApiError, FleetError
from services.fleet.ctl.flags import Arguments
from services.lib import files


def user_name(flags: Arguments) -> str:
    """Return the common name in the certificate that the flags select, if it is a person's.

    The result is "" for a machine's certificate, and if the flags do not select TLS with a
    certificate and a CA file.
    """
    if not (
        flags.options.endpoint.startswith("https:")
        and flags.options.cert_file
        and flags.options.ca_file
    ):
        return ""
    try:
        name = certificate.read(arguments.read_file(flags.options.cert_file)).common_name
    except ValueError as error:
        raise FleetError(f"{flags.options.cert_file}: {error}") from error
    return name if records.enrollment_key(name).startswith(records.USERS) else ""


def check(flags: Arguments) -> None:
    """Raises FleetError unless `renew` would succeed."""
    _ask(flags, issue=False)


def members(flags: Arguments) -> tuple[str, ...]:
    """Return the members' addresses, even if the CA was rotated meanwhile. Raises FleetError."""
    return _ask(flags, issue=False).members


def renew(flags: Arguments) -> float:
    """Replace the certificate, update the CA file, and return the expiry. Raises FleetError."""
    admission = _ask(flags, issue=True)
    old = arguments.read_file(flags.options.ca_file)
    try:
        new = updated_cas(old, admission.trust)
        if new != old:
            _replace(flags.options.ca_file, new)
        _replace(flags.options.cert_file, admission.certificate)
    except OSError as error:
        raise FleetError(f"Cannot write {error.filename}: {error.strerror}") from error
    return certificate.read(admission.certificate).expires


def updated_cas(text: str, trust: Trust) -> str:
    """Return a CA file with the cluster's current CAs in place of its earlier ones.

    Unrelated CAs in the file stay. A file that has none of the cluster's current or earlier CAs is
    returned unchanged. For example, a company's own CA may have signed the cluster's CA, and the
    user's file may have only the company's CA.
    """
    present = token.fingerprints(text)
    if present.keys().isdisjoint((*trust.cas, *trust.retired)):
        return text
    kept = {key: pem for key, pem in present.items() if key not in trust.retired}
    new = kept | token.fingerprints(trust.bundle)
    return text if new == present else "".join(new.values())


def _ask(flags: Arguments, issue: bool) -> Admission:
    """Send a renewal request to the members. Without `issue`, they only check the access."""
    if not flags.options.key_file:
        raise FleetError("The key must be in a file of its own", "pass it with --key-file")
    urls = {url.hostname or "": url for url in map(urlsplit, flags.options.endpoint.split(","))}
    name = user_name(flags)
    key = arguments.read_file(flags.options.key_file).encode()
    cas = arguments.read_file(flags.options.ca_file)
    with ExitStack() as cleanup:

        def dial(host: str) -> socket.socket:
            url = urls[host]
            # `joining.renew` does the TLS handshake itself, so it needs a plain connection.
            plain = url._replace(scheme="http", netloc=url.netloc + ("" if url.port else ":443"))
            try:
                open_socket = endpoint.dial(flags.options, plain, cleanup)
                return open_socket()
            except ApiError as error:
                _, _, reason = error.message.rpartition(": ")
                raise OSError(reason) from error

        try:
            return joining.renew(
                list(urls), name, key, cas, signing.successor, issue=issue, dial=dial
            )
        except joining.JoinError as error:
            action = "renew" if issue else "use"
            message = f"Cannot {action} the certificate of {name}: {error.message}"
            raise FleetError(message, error.hint) from error


def _replace(name: str, text: str) -> None:
    path = Path(name).expanduser().resolve()
    files.write(path, text.encode(), mode=path.stat().st_mode & 0o777)
