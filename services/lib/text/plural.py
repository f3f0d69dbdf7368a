"""Counts in messages."""


def counted(count: int, noun: str) -> str:
    """Return the count and a noun whose plural ends in s, as in "1 file" and "2 files"."""
    return f"{count} {noun}" if count == 1 else f"{count} {noun}s"
