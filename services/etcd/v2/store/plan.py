"""Turns a v2 write into a v3 transaction, or rejects it as upstream's store would.

The tree may be out of date when the transaction is applied. The comparisons therefore check every
fact that the outcome depends on, and no others, so that concurrent writes rarely conflict.
"""

from __future__ import annotations

from typing import Final, final

from services.etcd.api.errors import ErrorCode, EtcdError
from services.etcd.mvcc.record import create_revision
from services.etcd.v2.store.errors import Code, V2Error
from services.etcd.v2.store.layout import DELETION, DIRS, KEYS, SILENT, Deletion, Metadata
from services.etcd.v2.store.model import (
    COMPARE_AND_DELETE,
    COMPARE_AND_SWAP,
    CREATE,
    DELETE,
    SECOND,
    SET,
    UPDATE,
    Node,
    Write,
)
from services.etcd.v2.store.transaction import Transaction
from services.etcd.v2.store.tree import Tree

MAX_TRANSACTION_BYTES: Final = 24 << 20
"""As upstream, `--max-request-bytes` does not apply to v2, where a form can have 10 MiB."""

_YEAR_2000: Final = 946_684_800 * SECOND
"""When it creates a node, upstream takes an earlier time for no expiration."""
_INT64: Final = 1 << 63


@final
class Plan:
    """The transaction for one write at `path`. The constructor raises V2Error or EtcdError.

    An update copies the key's createdIndex from the tree. If `strict` is set, it requires that the
    key has not been written since. Without `strict`, other writes cannot make it fail again and
    again, but it keeps the old createdIndex if a concurrent set gave the key a new one.

    If `full` is set, the store accepts no puts, and a deletion is planned without any.
    """

    __slots__ = ("_now", "_request", "_tree", "action", "is_dir", "path", "txn")

    def __init__(
        self, tree: Tree, request: Write, path: bytes, now: int, strict: bool, full: bool
    ) -> None:
        self._tree = tree
        self._request = request
        self._now = now
        self.path: Final = path
        self.action: Final = request.action
        self.txn: Final = Transaction()
        self.is_dir = False
        """Whether the node that is written or deleted is a directory."""
        is_root = not path
        # A compare-and-delete of the root fails below, as that of any directory does.
        if is_root and self.action != COMPARE_AND_DELETE:
            raise tree.error(Code.ROOT_READ_ONLY, b"/")
        if self.action == SET or self.action == CREATE:
            self._create()
        elif self.action == DELETE or self.action == COMPARE_AND_DELETE:
            self._delete(full)
        else:
            self._update(strict)
        # An update without a TTL removes the present one, so it counts too.
        sets_ttl = self.action == UPDATE or (request.ttl is not None and request.method == "PUT")
        if self.is_dir and sets_ttl and not request.may_expire_children:
            raise V2Error(Code.UNAUTHORIZED, "Insufficient credentials")
        self._check_size()

    # --- set and create

    def _create(self) -> None:
        tree = self._tree
        request = self._request
        path = self.path
        txn = self.txn
        self.is_dir = request.dir
        replace = self.action == SET
        refresh = replace and request.refresh
        if refresh:
            tree.find(path)  # Raises if there is nothing to refresh.
        is_key = tree.record(path) is not None
        if is_key and not replace:
            raise tree.error(Code.NODE_EXISTS, path)
        overwrites_value = is_key and not request.dir
        # A refresh and a create depend on whether the key exists. So does an overwrite, which skips
        # the checks below. Any other set has the same result if the key appears or disappears.
        if refresh or not replace or overwrites_value:
            txn.require_exists(path, exists=is_key)
        if not overwrites_value:
            if tree.directory(path) is not None:
                raise tree.error(Code.NOT_FILE if replace else Code.NODE_EXISTS, path)
            txn.require_exists(DIRS + path, exists=False)
            txn.require_below(path, exists=False)
            self._make_parents()

        expiration = self._expiration()
        if expiration < _YEAR_2000:
            expiration = 0
        action = SILENT if refresh else self.action
        if request.dir:
            txn.delete(path)
            txn.delete(KEYS + path)
            txn.put(DIRS + path, Metadata(action, 0, expiration, self._now).encode())
            return
        if not refresh:
            txn.put(path, request.value)
        # A key without metadata reads as a permanent key that was written by a set.
        if expiration or action != SET:
            txn.put(KEYS + path, Metadata(action, 0, expiration, self._now).encode())
        elif tree.record(KEYS + path) is not None:
            txn.delete(KEYS + path)

    def _make_parents(self) -> None:
        """Give each ancestor a metadata key, so that it outlives its children.

        Walk upward until an ancestor has one. If ancestors are keys, report the topmost.
        """
        tree = self._tree
        txn = self.txn
        path = self.path[: self.path.rfind(b"/")]
        blocking_key = b""
        while path:
            if tree.record(DIRS + path) is not None:
                txn.require_exists(DIRS + path, exists=True)
                break
            if tree.record(path) is not None:
                blocking_key = path
            txn.require_exists(path, exists=False)
            implied = tree.directory(path)  # exists if v3 clients have put keys below the path
            created = 0 if implied is None else implied.created
            unless_present = Transaction()
            unless_present.require_exists(DIRS + path, exists=False)
            unless_present.put(DIRS + path, Metadata(SILENT, created, 0, self._now).encode())
            txn.nest(unless_present)
            self._check_size()
            path = path[: path.rfind(b"/")]
        if blocking_key:
            raise tree.error(Code.NOT_DIR, blocking_key)

    # --- update and compare-and-swap

    def _update(self, strict: bool) -> None:
        tree = self._tree
        request = self._request
        path = self.path
        txn = self.txn
        node = tree.find(path)
        action = SILENT if request.refresh else self.action
        metadata = Metadata(action, node.created, self._expiration(), self._now).encode()
        if node.dir:
            if self.action == COMPARE_AND_SWAP or request.value:
                raise tree.error(Code.NOT_FILE, path)
            self._require_directory()
            if tree.record(DIRS + path) is None:
                self._make_parents()
            txn.put(DIRS + path, metadata)
            return
        self._require_key(node, unchanged=strict)
        if not request.refresh:
            txn.put(path, request.value)
        txn.put(KEYS + path, metadata)

    # --- delete and compare-and-delete

    def _delete(self, full: bool) -> None:
        tree = self._tree
        request = self._request
        path = self.path
        txn = self.txn
        node = tree.find(path)
        if not node.dir:
            self._require_key(node, unchanged=False)
            txn.delete(path)
            # Without a `Deletion`, deleting the metadata too would look like an expiry.
            if not full:
                txn.delete(KEYS + path)
        elif self.action == COMPARE_AND_DELETE or not (request.dir or request.recursive):
            raise tree.error(Code.NOT_FILE, path)
        else:
            self._require_directory()
            if not request.recursive:
                for key in (path, DIRS + path):
                    if tree.first_below(key) is not None:
                        raise tree.error(Code.DIR_NOT_EMPTY, path)
                    txn.require_below(key, exists=False)
            delete_directory(txn, path)
        if not full:
            txn.put(DELETION, Deletion(self.action, self._now, node.dir, path).encode())

    # --- preconditions

    def _require_key(self, node: Node, unchanged: bool) -> None:
        """Check `prevValue` and `prevIndex`, and require that the key still passes the check."""
        tree = self._tree
        request = self._request
        path = self.path
        txn = self.txn
        differences: list[bytes] = []
        if request.prev_value and request.prev_value != node.value:
            differences.append(b"[" + request.prev_value + b" != " + (node.value or b"") + b"]")
        if request.prev_index and request.prev_index != node.modified:
            differences.append(f"[{request.prev_index} != {node.modified}]".encode())
        if differences:
            raise tree.error(Code.COMPARE_FAILED, b" ".join(differences))
        if unchanged or request.prev_index:
            txn.require_unchanged(path, tree.record(path))
            txn.require_unchanged(KEYS + path, tree.record(KEYS + path))
        elif request.prev_value:
            txn.require_value(path, request.prev_value)
        else:
            txn.require_exists(path, exists=True)

    def _require_directory(self) -> None:
        """Require that the path is still the same directory."""
        self.is_dir = True
        path = self.path
        txn = self.txn
        txn.require_exists(path, exists=False)
        stored = self._tree.record(DIRS + path)
        txn.require_created(DIRS + path, 0 if stored is None else create_revision(stored))
        if stored is None:
            txn.require_below(path, exists=True)

    def _check_size(self) -> None:
        if self.txn.size > MAX_TRANSACTION_BYTES:
            raise EtcdError(ErrorCode.REQUEST_TOO_LARGE)

    def _expiration(self) -> int:
        """Return the expiration time, or 0. A huge TTL overflows exactly as it does upstream."""
        ttl = self._request.ttl
        if ttl is None:
            return 0
        return (self._now + ttl * SECOND + _INT64) % (2 * _INT64) - _INT64


def delete_directory(txn: Transaction, path: bytes) -> None:
    """Add the operations that delete a directory with everything below it."""
    txn.delete_below(path)
    txn.delete_below(KEYS + path)
    txn.delete_below(DIRS + path)
    txn.delete(DIRS + path)
