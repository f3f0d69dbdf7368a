"""The semantics of etcd's v2 store, on top of the MVCC store.

The v2 path `/a/b` is the v3 key `/a/b`, and the v2 index is the revision. The state machine knows
nothing about v2: the member that receives a write plans it against its local state, and proposes
one ordinary v3 transaction whose comparisons check what the plan assumed. Members without v2
support therefore compute the same store. `docs/reference/etcd-v2.md` describes the mapping.

    store = V2Store(backend)
    store.write(Write("PUT", b"/message", b"Hello", ttl=5), ANONYMOUS, done)
    store.get(b"/message").node.value
    store.watch(b"/", recursive=True, since=0, stream=True, deliver=send)

The parts, from top to bottom:

    service        the public API: `V2Store`
    in_order       names the keys that POST creates
    writer         proposes a plan, and plans again if a comparison fails
    watches        delivers events to watches
    expiry         deletes expired nodes and stale metadata; it runs on every member
    plan           turns a write into a transaction, or rejects it
    events         derives v2 events from the changes of a revision
    tree           the v3 keys at one revision, seen as keys and directories
    layout         the metadata keys under `~etcd-v2/`
    model, errors  requests, nodes and events; upstream's error codes
    transaction    encodes v3 transactions
"""
