"""One member of a cluster.

The parts, from top to bottom:

    node                         connects all components, and implements `state.backend.Backend`
    startup                      creating, joining or restarting in a cluster
    reconfiguration              proposes membership changes
    corruption, leader_leases    compares store hashes; forwards lease requests to the leader
    periodic_tasks               lease expiry, auto-compaction, quota alarm, cluster version
    probes                       learns the peers' member lists, clocks and histories
    alarm_report                 logs alarms with their cause and the next step
    applier                      applies committed entries to the state machine
    snapshotter, backup          Raft snapshots; snapshots for clients, in bbolt format
    replication                  drives Raft on the event loop
    conf_changes, peer_rpc, ids  membership changes as Raft entries; RPCs between members; IDs
"""
