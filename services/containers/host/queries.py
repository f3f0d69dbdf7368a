"""Ask podman about images, networks and volumes only once during a deployment.

Starting podman takes longer than all else that gear does for a container. Outside of `remembering`,
as in the API's server, nothing is remembered.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from services.lib import proc
from services.lib.machine import podman

_caches: list[dict[tuple[str, ...], proc.Completed]] = []


@contextmanager
def remembering() -> Iterator[None]:
    """Cache the output of `ask` while the block runs."""
    _caches.append({})
    try:
        yield
    finally:
        _caches.pop()


def ask(*words: str, check: bool = False) -> proc.Completed:
    """Run a podman command, or return its cached result if it has succeeded before.

    Use this only for a command that need not be repeated: one that reads, such as `image inspect`,
    or one that has no further effect the second time, such as `tag`.
    """
    cache = _caches[-1] if _caches else {}
    done = cache.get(words) or podman.run(*words, check=check)
    if not done.returncode:
        cache[words] = done
    return done


def forget(*kinds: str) -> None:
    """Drop the cached results of the commands that start with one of these words.

    For example, after pulling an image, call `forget("image")`.
    """
    for cache in _caches:
        for words in [words for words in cache if words[0] in kinds]:
            cache.pop(words, None)
