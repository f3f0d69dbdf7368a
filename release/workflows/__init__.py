"""The release engineer's jobs, each from its first step to its last.

The parts, from top to bottom:

    cut      runs every step from a git commit to a published release
    hotfix   branches off a published release, and finds the fixes that another release lacks
    bump     updates the Debian packages, checks the result and commits it
    sources  archives a release's binary packages, and collects its source code
"""
