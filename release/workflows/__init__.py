"""The release engineer's jobs, each from its first step to its last.

The parts, from top to bottom:

    qualify     runs the checks of a release, and signs their results
    promotion   publishes a release in a further channel
    cut         runs every step from a git commit to a published release
    comparison  finds what a release gives a channel's machines, and what it takes away
    hotfix      branches off a published release
    bump        updates the Debian packages, checks the result and commits it
    sources     archives a release's binary packages, and collects its source code
"""
