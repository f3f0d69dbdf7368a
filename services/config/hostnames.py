"""The kernel's limit on the length of a hostname."""

from __future__ import annotations

HOSTNAME = "/etc/hostname"
MAX_LENGTH = 64


def in_file(content: bytes) -> str:
    """Return the name in the content of /etc/hostname, which may have comments."""
    lines = map(str.strip, content[:4096].decode(errors="replace").splitlines())
    return next((line for line in lines if line and not line.startswith("#")), "")


def shortened(name: str) -> str:
    """Cut a name that is too long at its first dot, as systemd does."""
    return name if len(name) <= MAX_LENGTH else name.partition(".")[0]


def length_problem(name: str) -> str:
    """Say that a name is too long, and what is used in its place. Return "" if it fits."""
    if len(name) <= MAX_LENGTH:
        return ""
    problem = f"the hostname is too long ({len(name)} characters, at most {MAX_LENGTH})"
    short = shortened(name)
    return f"{problem}: using {short}" if len(short) <= MAX_LENGTH else problem
