"""The gate of a channel: a release enters only with signed results of the channel's checks.

The parts, from top to bottom:

    gate       applies the decision to a repository
    published  reads what a published release has passed
    evidence   verifies signed results, and stores them in the repository
    decision   the rules by which results, days, rebuilders and waivers admit a release. It is pure
    result     the in-toto test result that a qualifier signs for a check
    record     what a release had passed when it entered a channel. The channel's key signs it

The policy is part of the keyring (`release.signing.keys.policy`). `tests.runner` runs the checks,
and the command line passes their names down.
"""
