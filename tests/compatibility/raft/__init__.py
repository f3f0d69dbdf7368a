"""Conformance tests that replay recorded traces against our Raft implementation.

A trace is a text file in the datadriven format of etcd-io/raft: each command is followed by `----`
and its expected output.

The parts, from top to bottom:

    runner           replays a trace and compares the output
    record           generates our own traces in `traces/`
    commands         implements the commands of interaction traces, on a `cluster`
    config_commands  implements the commands of quorum and configuration change traces
    cluster          the in-memory cluster that interaction traces run on
    datadriven       parses trace files
    describe         formats Raft values as they appear in traces

To replay third-party traces, set STRAKE_RAFT_TRACES to their directory, or run
`python -m tests.compatibility.raft.runner DIR`.
"""
