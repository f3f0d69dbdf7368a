"""Releases for a machine to update to.

`derived` makes more releases from a built or published one in seconds, and `extension` does the
same for its system extensions. `next_release` builds a real successor of the work tree.
`repository` publishes releases with the test keys from `keys`, and `serving` serves the repository.

The parts, from top to bottom:

    next_release  builds the release that follows this tree's, with changes that conflict with an
                  owner's
    repository    a temporary update repository with releases in the alpha channel, signed with test
                  keys
    derived       derives a second release from a built one in seconds, without rebuilding
    extension     derives the system extension of a derived release, without rebuilding it
    keys          the test keys that sign a scenario's repository, and the root with which a machine
                  trusts them
    serving       serves an update repository on the loopback interface during a scenario
"""
