"""Hotfixes: branch off a published release, and keep later releases from undoing its fixes.

A release's signed provenance names its commit. Tags are for people, and for git to keep that
commit. These rules hold:

- A tag is made only after its release is published, and is never moved.
- `start` either leaves the user on a committed branch, or leaves the checkout as it was.
- A release replaces another in a channel only if it has no older package, lacks none of its
  commits, and brings back no vulnerability that it fixed. Only the user can override that.

The parts, from top to bottom:

    fallback        examines the release that takes the place of a stopped one
    guard           looks for regressions in the channels of a repository
    start           creates or resumes the branch
    regressions     compares two releases
    carry           takes the current keys and channels to an old commit
    own_entries     keeps the holds and audit decisions that a hotfix branch has added
    launcher        hands an old commit's release commands to the current tools
    checkout        the user's git repository, its tags and its hotfix branches, also for a product
    contents        reads what a published or staged release is made of
    commits         finds the commits of one release that another lacks
    brand_settings  edits an old commit's brand.toml
    errors          HotfixError
"""
