"""The peer transport, which connects the members of a cluster.

The parts, from top to bottom:

    hub                manages the senders and receivers for all peers
    sender             the outgoing connection to one peer
    rpc_client         an RPC client for one peer, with a connection pool
    receiver           one incoming connection: handshake, then messages, a snapshot or RPCs
    stream             framed TCP or TLS connections, and dialing
    wire               the encoding of frames, handshakes and raft messages
    certificate_names  allow lists for the names in peer certificates
    strangers          recognizes upstream members, and clients at the peer port
    append_stats       the number and rate of append messages
    mixed_listener     a peer port that accepts connections with and without TLS

Each member dials every peer and sends its raft messages on that connection. Raft responses arrive
on the connection that the peer dialed. Each frame has a CRC-32C. A connection starts with a
handshake that contains the protocol version and the cluster, sender and receiver IDs, so members of
different clusters reject each other. Snapshot files use separate connections, so they do not delay
other messages.

The protocol is not compatible with upstream etcd's rafthttp. Increment `wire.VERSION` when it
changes. Two members use the lower of their versions.
"""
