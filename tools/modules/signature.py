"""The signature that is appended to a kernel module, as the kernel's `sign-file` writes it.

It is a detached PKCS#7 message without certificates, which names its key by issuer and serial
number. The kernel accepts no signed attributes, so the key signs the module's own SHA-256 digest.
See include/linux/module_signature.h.
"""

from __future__ import annotations

import struct

from services.lib.certificates.der import certificate_fields, encode

_MAGIC = b"~Module signature appended~\n"
_TRAILER = struct.Struct(">2xB5xI")
"""struct module_signature. Only the kind of the key's ID and the message's length are set."""
_PKCS7 = 2
_SEQUENCE = 0x30
_SET = 0x31
_INTEGER = 0x02
_OCTETS = 0x04
_CONTEXT_0 = 0xA0
# The hex strings are object identifiers in DER. That of RSA is followed by a NULL.
_SIGNED_DATA = bytes.fromhex("06092a864886f70d010702")
_DATA = encode(_SEQUENCE, bytes.fromhex("06092a864886f70d010701"))
_SHA256 = encode(_SEQUENCE, bytes.fromhex("0609608648016503040201"))
_RSA = encode(_SEQUENCE, bytes.fromhex("06092a864886f70d0101010500"))
_VERSION = encode(_INTEGER, b"\1")


def append(module: bytes, certificate: bytes, signature: bytes) -> bytes:
    """Return a module with its RSA PKCS#1 v1.5 SHA-256 signature. The certificate is in DER."""
    serial, _, issuer, *_ = certificate_fields(certificate)
    key = encode(_SEQUENCE, encode(_SEQUENCE, issuer), encode(_INTEGER, serial))
    signer = encode(_SEQUENCE, _VERSION, key, _SHA256, _RSA, encode(_OCTETS, signature))
    signed = encode(_SEQUENCE, _VERSION, encode(_SET, _SHA256), _DATA, encode(_SET, signer))
    message = encode(_SEQUENCE, _SIGNED_DATA, encode(_CONTEXT_0, signed))
    return module + message + _TRAILER.pack(_PKCS7, len(message)) + _MAGIC


def without(module: bytes) -> bytes:
    """Return a module without the signatures that a vendor's build may have appended."""
    while module.endswith(_MAGIC):
        trailer_at = len(module) - len(_MAGIC) - _TRAILER.size
        if trailer_at < 0:
            break
        _, message_length = _TRAILER.unpack_from(module, trailer_at)
        module = module[: max(0, trailer_at - message_length)]
    return module
