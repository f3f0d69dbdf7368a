"""A private BuildKit daemon, for hosts that have none, and the syntax of `docker buildx`.

The parts, from top to bottom:

    daemon         starts and stops the daemon
    launcher, ids  the process that sets up its namespaces; the user and group IDs in them
    flags          parses the options of `./strake container build`

The client is `services.lib.buildkit`.
"""
