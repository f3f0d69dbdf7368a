"""The publisher's side of the release repository: a directory of TUF metadata and target files.

Any static web server can serve the directory. It can also be in a bucket; see
`release.repository.bucket`. `services.lib.trust.layout` describes our extensions to the TUF
metadata.

- `publish`: the operations (add, promote, roll out, withdraw, refresh), one transaction each.
- `store`: the layout, and the transactions in a directory.
- `old_collectors`: keeps an old release's `refresh` from deleting a brand's own channels.
- `transaction` and `bucket_transaction`: their interface, and those in a bucket.
- `state`: loads and verifies the published metadata.
- `documents`: pure functions that build the content of metadata.
- `edit`: versions and signs changed metadata with the keys from `release.signing.keys`.
- `deltas`: selects and generates the delta updates for a release.
- `supplements`: signed files beside the releases, such as advisories.
- `statements`: folders of signed statements, outside the TUF metadata.
- `garbage`: removes files that the metadata no longer references, which `unreferenced` records.
- `settings`: the public URL, which `public` checks, and the setting that `retention` applies.
- `move`: copies a repository into a bucket, or out of one.
- `synthetic`: a large fake channel for tests and benchmarks.
- `errors`: the exceptions of this package.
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
from release.repository.publish import (
    Repository,
    add,
    add_supplements,
    promote,
    refresh,
    roll_out,
    withdraw,
)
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
