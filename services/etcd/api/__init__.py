"""The server side of the etcd v3 API: messages, errors, the state machine and the gRPC services.

A node embeds it as follows:

    machine = StateMachine(Store(Lessor(min_ttl)), make_tokens("simple", 300, time.time))
    class Node: ...                            # a `backend.Backend` that holds `machine`
    services = Services(Node(...))             # from `rpc.method_table`
    gateway = Gateway(services, max_size)      # from `rpc.gateway`: HTTP requests under /v3/
    Server(MethodTable(services.methods()), http=…)

    result = machine.apply(index, term, entry.data, now)     # each committed normal entry
    machine.cluster.add(member); machine.skip(index, term)   # a membership change
    machine.dump(conf_state), machine.load(chunks)           # snapshots

The node must pass each result to the waiter for `result.request_id`, and call
`machine.store.sweep()` periodically to free memory. While it is the leader, it must also propose
the revocation of the leases that `machine.store.lessor` reports as expired. The services take care
of catching up lagging watchers.

Modules:
- `backend`: the interface that the node must implement. `observer`: the metrics callback.
- `state_machine`: applies committed Raft entries and returns a `results.Result` for each.
- `keys`, `transactions`, `auth_entries`: execute key-value, transaction and auth requests.
- `proposal_checks`: the permission checks that run before a proposal.
- `alarms`, `cluster`: the replicated alarm and membership state.
- `state_file`: the snapshot format.
- `errors`: etcd's error messages and gRPC status codes. `validation`: stateless request checks.
- `wire`: fast protobuf encoding for the hot path. `requests`: parsing with upstream's rules.
  `raw_text`: strings that are not valid UTF-8.
- `rpc`: the gRPC services and the JSON gateway.

The `.proto` files are wire compatible with etcd 3.5. The build generates `rpc_pb2`, `kv_pb2` and
the other modules into this package. They are not checked in.
"""
