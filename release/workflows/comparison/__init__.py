"""Compare a release with those that a channel's machines have, for a cut, promotion or rollout.

The parts, from top to bottom:

    changes      what the machines gain: the channel's notes
    fallback     examines the release that machines get when a newer one is paused or withdrawn
    downgrades   finds older packages in the locks, before the build
    guard        what the machines would lose, and which fixes of one channel another lacks
    regressions  compares the packages and vulnerabilities of two releases, without I/O
"""
