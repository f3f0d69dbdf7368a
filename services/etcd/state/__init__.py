"""The replicated state machine of the v3 API, and its interface to the member that hosts it.

A node embeds it as follows:

    machine = StateMachine(Store(Lessor(min_ttl)), create_token_provider("simple", 300, time.time))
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

The parts, from top to bottom:

    backend                           the interface that the node must implement
    strict_auth, proposal_checks      the permission checks that run before a proposal
    state_machine                     applies committed Raft entries and returns a `results.Result`
                                      for each
    keys, transactions, auth_entries  execute key-value, transaction and auth requests
    validation                        stateless checks of a request, before it is proposed
    proposed_txns                     keeps this member's decoded transactions until they apply
    txn_request                       a transaction as plain objects, decoded in one pass
    wire                              fast protobuf encoding for the hot path
    alarms, membership                the replicated alarms and members
    state_file                        the snapshot format
    requests                          parsing with upstream's rules
    lease_ids, reserved               lease IDs that name their owner, and the keys that v2 uses
    sweeping                          waits until compaction has freed the memory
    observer                          the callback interface for recording metrics
    results                           the result of applying a Raft entry, and the callback types
                                      that wait for results
"""
