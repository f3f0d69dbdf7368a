"""The semantics of etcd's v2 store, on top of the MVCC store."""
