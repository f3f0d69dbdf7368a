"""Refuse a release that the brand's oldest machines cannot hold.

A machine's root slots, the two partitions for the system, keep the size that they had when it was
installed. So `oldest_slot_size_mib` in brand.toml states the smallest slot that a release must fit,
and the build fails if the system is larger.

This module refuses a cut that raises that setting. For example, if stable's newest release was
built with 1024, a cut with 2048 is refused, because machines with 1024 MiB may still exist.

Only each channel's newest release is read. Older releases need not be, because every earlier cut
has passed this check too, and so the newest release has the smallest setting.
"""

import json
from collections.abc import Iterator

from release.errors import ReleaseError
from release.repository import State
from release.repository.release_files import published_file
from release.repository.store import Store
from release.workflows.hotfix import contents
from services.lib.release.version import Version
from services.lib.trust.layout import Blob
from tools.brand import DEFAULT_SLOT_MIB, Brand


class SlotSizeError(ReleaseError):
    """A brand allows a larger system than its installed machines can hold."""


def require_fit(brand: Brand, store: Store, state: State | None) -> None:
    """Raise SlotSizeError if a published release has promised to fit smaller slots."""
    if state is None:
        return
    for version, mib in sorted(_published(store, state), key=lambda pair: pair[1]):
        if mib < brand.oldest_slot_mib:
            raise SlotSizeError(
                f"machines that run {version} may have root slots of {mib} MiB, which cannot grow,"
                f" but brand.toml allows a system of {brand.oldest_slot_mib} MiB",
                f"set oldest_slot_size_mib = {mib}; new machines still get slot_size_mib",
            )


def _published(store: Store, state: State) -> Iterator[tuple[Version, int]]:
    """Yield the newest release of each channel, with the smallest slot that it fits."""
    for name in state.channel_names():
        channel = state.channel(name)
        if channel is None or not channel.offers:
            continue
        offer = max(channel.offers, key=lambda listed: listed.version)
        for artifact in contents.manifest_of(store, name, offer).artifacts:
            if artifact.kind.endswith("image-facts"):
                blob = Blob(artifact.name, artifact.sha256, artifact.size)
                facts = json.loads(published_file(store, name, offer.version, blob).read_bytes())
                yield offer.version, facts.get("slot", {}).get("oldest_slot_mib", DEFAULT_SLOT_MIB)
