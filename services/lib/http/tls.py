"""The TLS context for outgoing connections, with the same behavior on every Python version.

Servers get their context from `services.lib.transport.tls`.
"""

from __future__ import annotations

import ssl


def client_context(
    *,
    ca_file: str = "",
    ca_directory: str = "",
    extra_cas: str = "",
    cert_file: str = "",
    key_file: str = "",
    only_cas: str = "",
    verify: bool = True,
) -> ssl.SSLContext:
    """Return a context that verifies the server's certificate chain and host name.

    Args:
        ca_file: a PEM file of CAs to trust in place of the system's CAs.
        ca_directory: a hashed directory of CAs to trust in place of the system's CAs.
        extra_cas: PEM text of CAs to trust in addition.
        cert_file: the client certificate, for mutual TLS.
        key_file: its private key, unless `cert_file` contains the key.
        only_cas: PEM text of CAs to trust in place of the system's CAs.
        verify: if false, any certificate is accepted.

    Raises:
        OSError: a file cannot be read. ssl.SSLError, a subclass: it is not valid PEM.
    """
    has_own_cas = bool(ca_file or ca_directory or only_cas)
    if verify or has_own_cas:
        context = ssl.create_default_context(
            cafile=ca_file or None, capath=ca_directory or None, cadata=only_cas or None
        )
    else:  # Loading the system's CAs is slow.
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if not verify:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    # As in curl and Go, STRICT is off, because it rejects a CA without a key usage extension, which
    # is what `openssl req -x509` creates. PARTIAL_CHAIN is on, so that an intermediate CA can be
    # trusted without its root.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    if extra_cas:
        context.load_verify_locations(cadata=extra_cas)
    if cert_file:
        context.load_cert_chain(cert_file, key_file or None)
    return context
