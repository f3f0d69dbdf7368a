"""The import of an upstream v2 store into a running cluster: `etcdctl import`.

    data directory ─► wal ─► replay ─┐
    snapshot, JSON ─► documents ─────┴► tree ─► source ─► keys, accounts ─► the v3 API

The parts, from top to bottom:

    command         runs the steps and reports on them
    target          checks that the cluster is suitable
    keys, accounts  compare the contents with the cluster, and write what is missing
    source          recognizes what it is given, and returns its contents
    replay          applies the logged requests to a tree
    documents       reads a `Tree` from JSON: a saved store, a snapshot of etcd 0.4, or the response
                    to a GET
    wal             reads the snapshot files and the write-ahead log (WAL) of upstream etcd 2.3 to
                    3.5
    messages        reads the protobuf messages in upstream's files by field number
    tree            a model of upstream's v2 store, with just enough behavior to replay its log
    errors          the error of an import
"""
