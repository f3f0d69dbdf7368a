"""Image names and prefixes, in the fully qualified form that a policy's scopes have."""

from __future__ import annotations

import re

from services.containers.api.errors import Invalid

_HOST = r"(?:\*\.)?[a-z0-9](?:[a-z0-9.-]*[a-z0-9])?(?::[0-9]{1,5})?"
_PREFIX = re.compile(rf"{_HOST}(?:/[a-z0-9]+(?:(?:[._]|__|-+)[a-z0-9]+)*)*")
HUB_ALIASES = ("index.docker.io", "registry-1.docker.io")


def _is_registry(word: str) -> bool:
    return "." in word or ":" in word or word == "localhost"


def parse_prefix(text: str) -> str:
    """Return the scope for `REGISTRY[/PATH]` or `*.DOMAIN`."""
    prefix = text.removeprefix("docker://").removesuffix("/*").rstrip("/")
    registry, slash, path = prefix.partition("/")
    is_bad_wildcard = registry.startswith("*") and (slash or ":" in registry)
    if not _PREFIX.fullmatch(prefix) or is_bad_wildcard:
        raise Invalid(
            f"{text!r} is not a valid prefix",
            "write REGISTRY, REGISTRY/PATH or *.DOMAIN in lowercase, without a scheme or a tag",
        )
    if not _is_registry(registry):
        raise Invalid(
            f"the prefix {text} does not begin with a registry",
            f"on Docker Hub, write docker.io/{prefix}, or docker.io/library/NAME for an official"
            " image",
        )
    return f"docker.io{slash}{path}" if registry in HUB_ALIASES else prefix


def qualified(image: str) -> str:
    """Return an image's name with its registry, by default Docker Hub, and its tag or digest."""
    registry, slash, path = image.partition("/")
    if not slash or not _is_registry(registry):
        registry = "docker.io"
        path = image
    if registry in HUB_ALIASES:
        registry = "docker.io"
    if registry == "docker.io" and "/" not in path:
        path = f"library/{path}"
    return f"{registry}/{path}" if ":" in path else f"{registry}/{path}:latest"


def repository(name: str) -> str:
    """Return a qualified name without its tag and digest."""
    registry, _, path = name.partition("/")
    return f"{registry}/{re.split('[:@]', path)[0]}"


def enclosing(prefix: str) -> list[str]:
    """Return a prefix and the scopes that contain it, the most specific first.

    For `hub.example.com/a`, those are itself, `hub.example.com`, `*.example.com` and `*.com`.
    """
    parts = prefix.split("/")
    labels = parts[0].partition(":")[0].split(".")
    paths = ["/".join(parts[:end]) for end in range(len(parts), 0, -1)]
    domains = [".".join(["*", *labels[start:]]) for start in range(1, len(labels))]
    return list(dict.fromkeys([*paths, *domains]))
