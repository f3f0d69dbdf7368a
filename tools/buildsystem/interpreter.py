"""The command that starts a child process on this program's Python."""

import sys


def same_python() -> tuple[str, ...]:
    """Return a command that runs this interpreter with the same bytecode cache.

    `./strake` keeps bytecode outside the clone. Without it, a child would compile all its imports.
    """
    cache = ("-X", f"pycache_prefix={sys.pycache_prefix}") if sys.pycache_prefix else ()
    return (sys.executable, "-s", *cache)
