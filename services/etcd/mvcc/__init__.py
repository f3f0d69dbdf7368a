"""The in-memory multi-version (MVCC) key-value store, with leases and watches.

This package is deterministic and single-threaded. It uses no clock, socket or file, and is only
called from the loop that applies Raft entries. The same entries produce the same state and the same
hash on every replica.

    lessor = Lessor(min_ttl=2)
    store = Store(lessor)
    hub = WatchHub(store)                       # notified of each commit

    txn = store.begin()                         # one new revision, if anything changes
    previous = txn.put(b"k", b"v", lease=0)     # a record is an encoded mvccpb.KeyValue
    txn.end()
    store.get(b"k")
    store.range(RangeQuery(b"k", b"l", limit=10))
    store.compact(100)                          # takes effect for readers immediately
    store.sweep()                               # on every tick: frees memory incrementally
    hub.catch_up()                              # on every tick: serves unsynced watchers

The parts, from top to bottom:

    watch_hub          delivers events to watchers
    store              the public API: `Store`
    txn                write transactions: put, delete, revoke
    ranges, query      range requests and their evaluation
    dump, restore      serialisation of the store for snapshots
    hashing            HashKV, compatible with etcd 3.5
    view               a key range at a given revision
    compaction         incremental removal of compacted versions
    fanout             batches events for many watchers
    keyspace           owns the index, the version log and the current revision
    churn              the recent creations and deletions, for counts at earlier revisions
    watcher_groups     looks up watchers by key and range
    index              the ordered key index
    watcher            the state of one watcher
    versions           the version history of one key
    events             watch events
    record, tombstone  the encoding of one version; the mark of a deletion
    version_log        all versions in revision order
    upstream_sort      a sort that orders ties as upstream etcd does
    sizes              the memory overheads that count towards the quota
    lessor             leases
    chunks             splits long-running work into batches
    errors             exceptions

A key range's `end` has the same meaning as `range_end` in etcd requests: empty selects the single
key, and `b"\\0"` selects all keys from the start key on. Keys are never empty.

Import from the modules: `from services.etcd.mvcc.store import Store`.
"""
