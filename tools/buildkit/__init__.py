"""A private BuildKit daemon, for hosts that have none, and the syntax of `docker buildx`.

`daemon` starts and stops it. `launcher` is the process that sets up its namespaces, and `ids` maps
user and group IDs into them. `flags` parses the options of `./strake container build`.
The client is `services.lib.buildkit`.
"""
