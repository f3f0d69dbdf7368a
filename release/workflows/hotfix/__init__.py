"""Hotfixes: branch off a published release, and give the branch the current settings.

A release's signed provenance names its commit. A tag names that commit too, so that people can
find it and git does not delete it. These rules hold:

- A tag is made only after its release is published, and is never moved.
- `start` either leaves the user on a committed branch, or leaves the checkout as it was.

`release.workflows.comparison` keeps later releases from undoing a hotfix.

The parts, from top to bottom:

    start           creates or resumes the branch
    carry           takes the current keys and channels to an old commit
    own_entries     keeps the holds and audit decisions that a hotfix branch has added
    checkout        the user's git repository, its tags and its hotfix branches, also for a product
    contents        reads what a published or staged release is made of
    commits         finds the commits of one release that another lacks
    brand_settings  edits an old commit's brand.toml
    errors          HotfixError
"""
