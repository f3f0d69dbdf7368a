"""The publisher's side of the release repository: a directory of TUF metadata and target files.

Any static web server can serve the directory. It can also be in a bucket; see
`release.repository.bucket`. `services.lib.trust.layout` describes our extensions to the TUF
metadata.

A *supplement* is a TUF role for a channel's files that change without a release, such as its
advisories. A *statement* is a signed test result or a rebuilder's signed report, which no TUF
metadata lists.

The parts, from top to bottom:

    recovery                         gets a lost or outdated repository back
    salvage                          completes damaged metadata from copies
    served                           the copies that machines read, which follow every change
    copying, shell_directory         copy a repository to a web server or a backup; run commands in
                                     such a directory, locally or over SSH
    integrity                        tells a damaged file from a good one
    resign                           replaces the signatures of a revoked key
    move                             copies a repository into a bucket, or out of one
    garbage                          removes files that the metadata no longer references
    withdrawn                        reads the manifest and the SBOMs of a withdrawn release
    publish, releases                the operations, one transaction each: roll out, withdraw and
                                     refresh in `publish`; add and promote in `releases`
    release_files                    the files and deltas that adding and promoting publish
    repository                       a repository with its keys, and the steps of every change
    channel_log                      the history of a channel: its releases with their notes, read
                                     from verified metadata
    channel_notes                    what a release changes for the machines of one channel
    supplements                      signed files beside the releases, such as advisories
    retention                        takes the images of old releases out of the metadata
    edit                             versions and signs changed metadata with the keys from
                                     `release.signing.keys`
    publisher                        what the operations need to know about the checkout
    current_keys                     takes newer root and targets metadata from the repository
    last_seen                        tells a current repository from an old copy
    state                            loads and verifies the published metadata
    statements                       folders of signed statements, outside the TUF metadata
    settings                         the public URL and the retention, stored in the repository
    public                           checks that a repository's public URL serves what was
                                     published, as machines request it
    store                            the layout, and the transactions in a directory
    bucket_transaction, transaction  the transactions in a bucket; the interface of both kinds
    deltas                           selects and generates the delta updates for a release
    documents                        pure functions that build the content of metadata
    bucket                           object storage for release repositories: Amazon S3, Google
                                     Cloud Storage and Azure Blob Storage
    unreferenced                     the garbage collector's record of the files that no metadata
                                     references
    errors                           the exceptions of this package
"""

from release.repository.deltas import DeltaGenerator, GenerateDelta, Payload
from release.repository.errors import (
    AlreadyPublishedError,
    BusyError,
    DamagedError,
    DiskFullError,
    RefusedError,
    RepositoryError,
)
from release.repository.garbage import GRACE_PERIOD, collect_garbage
from release.repository.publish import add_supplements, refresh, roll_out, withdraw
from release.repository.releases import add, promote
from release.repository.repository import Repository
from release.repository.state import State, load_state
from release.repository.store import Store

__all__ = [
    "GRACE_PERIOD",
    "AlreadyPublishedError",
    "BusyError",
    "DamagedError",
    "DeltaGenerator",
    "DiskFullError",
    "GenerateDelta",
    "Payload",
    "RefusedError",
    "Repository",
    "RepositoryError",
    "State",
    "Store",
    "add",
    "add_supplements",
    "collect_garbage",
    "load_state",
    "promote",
    "refresh",
    "roll_out",
    "withdraw",
]
