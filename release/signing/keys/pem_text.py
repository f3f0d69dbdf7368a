"""Restores the line breaks of PEM text (RFC 7468), which CI secret stores often change."""

import re

_ESCAPE = re.compile(rb"\\+[nrt]")
_BLOCK = re.compile(
    rb"-----BEGIN\s+([A-Z0-9\s]+?)-----(.*?)-----END\s+[A-Z0-9\s]+?-----", re.DOTALL
)
_HEADER = re.compile(rb"(Proc-Type|DEK-Info):\s*(\S+)")
"""The headers of a key that is encrypted in OpenSSL's traditional format."""
_LINE_LENGTH = 64


def restore_lines(text: bytes) -> bytes:
    r"""Return the PEM blocks in `text` in their standard form, or `text` if it has none.

    The line breaks may be CRLF, spaces, the two characters `\n`, or missing. None of these can be
    part of base64, so nothing is guessed.
    """
    blocks = []
    for label, body in _BLOCK.findall(_ESCAPE.sub(b"\n", text)):
        label = b" ".join(label.split())
        headers = [b"%s: %s" % header for header in _HEADER.findall(body)]
        data = b"".join(_HEADER.sub(b"", body).split())
        lines = [data[start : start + _LINE_LENGTH] for start in range(0, len(data), _LINE_LENGTH)]
        if headers:
            lines = [*headers, b"", *lines]
        content = b"\n".join(lines)
        blocks.append(b"-----BEGIN %s-----\n%s\n-----END %s-----\n" % (label, content, label))
    return b"".join(blocks) or text
