"""The gate of a channel: a release enters only with signed results of the channel's checks.

- `result`: the in-toto test result that a qualifier signs for a check.
- `evidence`: verifies such results, and stores them in the repository.
- `decision`: the rules by which results, days, rebuilders and waivers admit a release. It is pure.
- `record`: what a release had passed when it entered a channel. The channel's key signs it.
- `gate`: applies the decision to a repository.
- `published`: reads what a published release has passed.

The policy is part of the keyring (`release.signing.keys.policy`). `tests.runner` runs the checks,
and the command line passes their names down.
"""
