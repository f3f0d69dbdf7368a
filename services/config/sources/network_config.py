"""Parses cloud-init's network config, as found on drives, in guestinfo and at Hetzner."""

from __future__ import annotations

from services.config.sources import network_v1, network_v2
from services.config.sources.decoding import lookup
from services.config.sources.link_values import Entry
from services.config.sources.links import Link


def read(document: object, notes: list[str]) -> tuple[Link, ...]:
    """Return the links of a network config, and add a note for each setting that has no effect.

    Raises:
        ValueError: an interface or one of its addresses is invalid.
    """
    settings = lookup(document, "network") or document
    if not settings or lookup(settings, "config") == "disabled":
        return ()
    if not isinstance(settings, dict):
        raise ValueError("it is not a mapping")
    root = Entry(settings, "", notes)
    version = root.text("version") or ("1" if "config" in settings else "2")
    if version not in ("1", "2"):
        raise ValueError(f"version {version!r} is neither 1 nor 2")
    links = network_v1.read(root) if version == "1" else network_v2.read(root)
    root.finish()
    return links
