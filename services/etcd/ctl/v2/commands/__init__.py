"""The handlers of the v2 commands.

A handler takes an `Invocation`, prints its results, and raises a StrakeError if it fails.

The parts, from top to bottom:

    health     the `cluster-health` command
    keys       the commands that read and write keys and directories
    watch      the `watch` and `exec-watch` commands
    arguments  the arguments and flags that the key commands have in common
    auth       the `auth` commands
    backup     the `backup` command: a member's data as the data directory of a new one-member
               cluster
    importing  the `import` command
    interrupt  the end of the commands that run until they are interrupted
    member     the `member` commands
    role       the `role` commands
    user       the `user` commands
"""
