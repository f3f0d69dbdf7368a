"""Compare a release with those that a channel's machines have, for a cut, promotion or rollout.

The parts, from top to bottom:

    changes      the release notes for a channel: what has changed since the machines' releases
    fallback     examines the release that machines get when a newer one is paused or withdrawn
    downgrades   finds older packages in the locks, before the build
    guard        finds the fixes that the machines would lose by an update, and the fixes that one
                 channel has and another lacks
    regressions  compares the packages and vulnerabilities of two releases, without I/O
"""
