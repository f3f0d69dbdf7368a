"""Command handlers, with one module per group of related commands.

A handler takes a `CommandContext`, validates its arguments before it connects, and prints the
response. A handler that has already reported a failure may return an exit status.

The parts, from top to bottom:

    txn           the `txn` command
    check         the `check perf` and `check datascale` load tests
    endpoint      the `endpoint health`, `endpoint status` and `endpoint hashkv` commands
    kv            the `get`, `put` and `del` commands
    lease         the `lease` commands: grant, revoke, timetolive, list and keep-alive
    lock          the `lock` and `elect` commands, which hold a lock or leadership until they exit
    maintenance   the `alarm`, `compaction`, `defrag` and `move-leader` commands
    member        the `member` commands: add, remove, update, promote and list
    make_mirror   continuously replicates keys to another cluster
    role          the `role` commands: add, delete, get, list, grant-permission and
                  revoke-permission
    user          the `user` commands: add, delete, get, list, passwd, grant-role and revoke-role
    watch         the `watch` command, which prints events and optionally runs a program for each
                  event
    arguments     parsers for command arguments: raw bytes, IDs, URLs and values read from stdin
    auth          the `auth enable`, `auth disable` and `auth status` commands
    check_report  latency statistics and the PASS/FAIL report of `check perf`
    endpoints     endpoint selection for commands that have the `--cluster` flag
    lines         reading and parsing of the lines that `txn` and `watch --interactive` take from
                  stdin
    shell         the `version` and `completion` commands
    snapshot      the `snapshot` commands: save, status and restore
    wire          conversion of the client's result objects back to protobuf messages, for the
                  output formats
"""
