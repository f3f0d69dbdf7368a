"""Public keys in the format of authorized_keys (sshd(8), AUTHORIZED_KEYS FILE FORMAT)."""

from __future__ import annotations

import base64
import hashlib
import re
from dataclasses import dataclass

from services.containers.api.errors import Invalid
from services.lib.text import textfile
from services.lib.text.controls import replace_unprintable

KEY_VARIABLE = "GEAR_KEY"
"""Tells the session which key has logged in."""

_FIELDS = {
    "ssh-ed25519": 2,
    "ssh-rsa": 3,
    "ecdsa-sha2-nistp256": 3,
    "ecdsa-sha2-nistp384": 3,
    "ecdsa-sha2-nistp521": 3,
    "sk-ssh-ed25519@openssh.com": 3,
    "sk-ecdsa-sha2-nistp256@openssh.com": 4,
}
"""The key types that sshd accepts, and the number of strings in each one's encoding."""
_LENGTH_BYTES = 4
"""Each of those strings is preceded by its length."""
_OPTION = r'[\w-]+(?:="(?:[^"\\]|\\.)*")?'
_LINE = re.compile(
    rf"(?:(?P<options>{_OPTION}(?:,{_OPTION})*)\s+)?"
    rf"(?P<type>{'|'.join(map(re.escape, _FIELDS))})\s+(?P<data>\S+)(?:\s+(?P<comment>.*))?"
)
_NARROWING = re.compile(
    r"restrict|no-(pty|user-rc|(agent|port|x11)-forwarding)|verify-required"
    r'|from="[\w.:*?!/,%-]+"|expiry-time="\d{8}(\d{4}(\d\d)?)?Z?"',
    re.IGNORECASE | re.ASCII,
)
"""The options that can only take rights away."""


@dataclass(frozen=True, slots=True)
class Key:
    type: str
    data: str
    comment: str = ""
    options: tuple[str, ...] = ()

    @property
    def fingerprint(self) -> str:
        """The fingerprint that `ssh-keygen -l` prints."""
        digest = hashlib.sha256(base64.b64decode(self.data)).digest()
        return f"SHA256:{base64.b64encode(digest).decode().rstrip('=')}"

    def __str__(self) -> str:
        return " ".join(filter(None, (",".join(self.options), self.type, self.data, self.comment)))

    def authorized(self, command: str, *, terminal: bool) -> str:
        """Return the line that lets this key run `command` and nothing else."""
        forced = f"{KEY_VARIABLE}={self.fingerprint} {command}".replace('"', '\\"')
        options = ["restrict", *(["pty"] if terminal else []), *self.options, f'command="{forced}"']
        return f"{','.join(options)} {self.type} {self.data}\n"


def parse(text: str, where: str) -> list[Key]:
    """Return the keys in a text. Raises Invalid, which never quotes the text, if there are none."""
    if "PRIVATE KEY" in text or "PuTTY-User-Key-File" in text:
        raise Invalid(f"{where} is a private key", "use the public key, whose name ends in .pub")
    if "BEGIN SSH2 PUBLIC KEY" in text:
        raise Invalid(
            f"{where} is not in OpenSSH's format", "convert it with ssh-keygen -i -f FILE"
        )
    lines = enumerate(map(str.strip, textfile.normalize(text).split("\n")), 1)
    keys = [
        _parse(line, f"{where}, line {number}")
        for number, line in lines
        if line and not line.startswith("#")
    ]
    if not keys:
        raise Invalid(f"{where} has no public key")
    return keys


def _parse(line: str, where: str) -> Key:
    match = _LINE.fullmatch(line)
    if not match or not _is_complete(match["type"], match["data"]):
        hint = (
            "expected a line such as `ssh-ed25519 AAAA... comment`, of type Ed25519, ECDSA or RSA"
        )
        raise Invalid(f"{where}: not a valid public key", hint)
    options = tuple(re.findall(_OPTION, match["options"] or ""))
    for option in options:
        if not _NARROWING.fullmatch(option):
            hint = "only options that restrict a key are allowed, such as from= and expiry-time="
            raise Invalid(f"{where}: cannot use the option {option.partition('=')[0]}", hint)
    comment = replace_unprintable(match["comment"] or "")
    return Key(match["type"], match["data"], comment.strip(), options)


def _is_complete(kind: str, data: str) -> bool:
    """Return whether the data is a whole key of its type, and not one cut short by pasting."""
    try:
        blob = base64.b64decode(data, validate=True)
    except ValueError:
        return False
    fields = []
    position = 0
    while position < len(blob):
        start = position + _LENGTH_BYTES
        length = int.from_bytes(blob[position:start])
        position = start + length
        fields.append(blob[start:position])
    return position == len(blob) and len(fields) == _FIELDS[kind] and fields[0] == kind.encode()
