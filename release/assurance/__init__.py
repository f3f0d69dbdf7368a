"""The evidence that a release can be trusted.

The parts, from top to bottom:

    verify         verifies a published repository: its TUF metadata, its files and their signatures
    advisories     publishes what an audit has found, for scanners, people and machines
    qualification  the gate of a channel: a release enters only with signed results of the channel's
                   checks
    audit          finds the known vulnerabilities of a release, from its SBOMs and three feeds
    rebuilds       reproducible builds: rebuild a release independently, and count who has
                   reproduced it
"""
