"""`etcdctl` for the v2 API.

Commands, flags, environment variables, output and exit codes (`errors.ExitCode`) match etcdctl 3.4
with `ETCDCTL_API=2`. docs/reference/etcd-v2.md lists the differences.

The parts, from top to bottom:

    app               imports the requested handler from `commands` and runs it
    commands          the handlers of the v2 commands
    settings          reads the global flags and the environment, and connects to the cluster
    help, invocation  generate the help text from the table; parse a command line against it
    command_table     declares every command and flag
    output            prints results
    errors            the exit codes of upstream's etcdctl for v2, and the exceptions that carry
                      them

Units run `etcdctl set` in loops on small machines. The modules on that path therefore import
neither gRPC, protobuf, asyncio nor dataclasses, which is why they share little with the v3 side.
"""
