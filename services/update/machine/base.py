"""The date of the base: the upstream sources that a release is built from.

Each vendor numbers its own releases, so a version does not tell which upgrade notes apply.
"""

DATE = "2027-01-04"
"""The date of the newest upgrade notes in docs/migrate. A test keeps the two equal."""
