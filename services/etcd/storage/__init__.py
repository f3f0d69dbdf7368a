"""A member's on-disk state: the write-ahead log (WAL) and snapshot files.

The parts, from top to bottom:

    syncer     the thread that writes and syncs the WAL
    snapshots  snapshot files: incremental writing, verification and retention
    wal        the WAL: scan, replay, repair, append and release segments
    layout     the layout and the lock of the data directory
    entries    the binary encoding of raft entries, used on disk and between peers
    records    the checksummed records of a WAL segment, and torn write detection
    files      the file system interface, limited to operations with known durability
    bolt       a reader and writer for upstream etcd's bbolt database files
    errors     the errors of this package

Durability: a batch is one write followed by one fdatasync, and batches reach the disk in order.
Segments are preallocated, so a full disk is detected when a segment is created, never in the middle
of a record. Nothing is written after a failed write or sync. The kernel may have discarded the
dirty pages, so a successful retry would not prove that the data is durable.

Torn writes and corruption: a crash can only lose bytes of the last batch. Lost bytes read as zeros,
because segments are zero-filled before use. Any other change, such as a flipped bit, a damaged
record in the middle or a truncated file, is corruption. The WAL then fails to open and reports the
file and offset, because continuing could lose an acknowledged write. See `records.scan`.
"""
