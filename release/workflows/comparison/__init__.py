"""Compare a release with those that a channel's machines have, for a cut, promotion or rollout.

The parts, from top to bottom:

    changes      what the machines gain: the channel's notes
    fallback     examines the release that machines take when another one is stopped
    downgrades   finds older packages in the locks, before the build
    guard        what the machines would lose, and what newer lines lack
    regressions  compares the packages and vulnerabilities of two releases, without I/O
"""
