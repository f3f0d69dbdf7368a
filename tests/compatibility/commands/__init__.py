"""The commands and flags that the manual of commit 6c12f569 shows. They have to keep working.

A line of 6c12f56.txt has a command, a colon, and the command's flags:

    promote: --dry-run --help                 ./strake promote
    run fleetctl start: --no-block            a program of `./strake run`
    ETCDCTL_API=2 run etcdctl ls: --sort      the same, with a variable
    @strakectl status: --json                 a program that runs only on a machine
"""
