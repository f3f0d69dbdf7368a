"""X.509 certificates and trusted CAs.

The parts, from top to bottom:

    ca_store  the layout of the system CA store in /etc/ssl/certs, as update-ca-certificates(8)
              defines it
    der       the framing of DER values (X.690), for programs that do not load `cryptography`
    pki       keys and X.509 certificates (RFC 5280), without any I/O
"""
