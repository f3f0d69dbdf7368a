"""Counts in messages."""


def counted(count: int, noun: str) -> str:
    """Return the count and a regular noun, as in "1 file", "2 files" and "2 directories"."""
    return f"{count} {noun_for(count, noun)}"


def noun_for(count: int, noun: str) -> str:
    """Return a regular noun in the singular if `count` is 1, and otherwise in the plural."""
    if count == 1:
        return noun
    if noun.endswith("y") and not noun.endswith(("ay", "ey", "oy", "uy")):
        return f"{noun[:-1]}ies"
    return f"{noun}s"
