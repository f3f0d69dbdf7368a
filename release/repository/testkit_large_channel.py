"""A fake channel for tests and benchmarks, with metadata for 300 releases but no files."""

import datetime

from tuf.api.metadata import Targets

from release.repository.documents import delegations, release_targets, with_offer
from release.repository.edit import Edit
from release.repository.repository import Repository
from services.lib.release.version import Version
from services.lib.trust.file_names import MANIFEST
from services.lib.trust.layout import Blob, Offer, release_role

COUNT = 300
VERSIONS = [Version(day, 0, 0) for day in range(1, COUNT + 1)]
SHA = "ab" * 32


def offer(version: Version, now: datetime.datetime, barrier: Version | None = None) -> Offer:
    """Return an offer whose metadata has a realistic size."""
    slot = f"strake_{version}.root"
    uki = f"strake_{version}.efi"
    # The manifest, the root slot and the UKI, with the sizes in bytes of a real release.
    blobs = (Blob(MANIFEST, SHA, 4009), Blob(slot, SHA, 105_472_000), Blob(uki, SHA, 10_124_280))
    return Offer(version, *blobs, now, barrier)


def publish_all(
    repository: Repository, now: datetime.datetime, legacy_format: bool = False
) -> None:
    """Publish the metadata of 300 releases in one transaction.

    A channel's TUF role normally lists only the newest releases, and an *archive role* lists the
    others. With `legacy_format`, the channel's role lists all, as with the tools of release 351.
    """
    with repository.store.transaction() as transaction:
        edit = Edit(repository.store, repository.keys, transaction, now)
        releases = Targets()
        for version in VERSIONS:
            releases.targets |= with_offer(Targets(), "alpha", offer(version, now)).targets
            # 56 files give the release's role a realistic size.
            names = [f"strake_{version}-{number}.raw.zst" for number in range(56)]
            files = release_targets("alpha", version, [Blob(name, SHA, 1) for name in names])
            edit.set(release_role("alpha", version), files)
        if legacy_format:
            releases.delegations = delegations("alpha", VERSIONS, edit.channel_keys("alpha"))
            edit.set("alpha", releases)
        else:
            edit.set_releases("alpha", releases)
        edit.publish()
