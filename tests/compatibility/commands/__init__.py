"""The commands and flags of each released commit, in COMMIT.txt. All of them have to keep working.

A line has a command, a colon, and the command's flags:

    promote: --dry-run --help                 ./strake promote
    run fleetctl start: --no-block            a program of `./strake run`
    ETCDCTL_API=2 run etcdctl ls: --sort      the same, with a variable
    @strakectl status: --json                 a program that runs only on a machine

A released list never changes.
"""
