"""Releases for a machine to update to.

`derived` makes more releases from a built or published one in seconds, and `extension` does the
same for its system extensions. `next_release` builds a real successor of the work tree.
`repository` publishes releases with the test keys from `keys`, and `serving` serves the repository.
"""
