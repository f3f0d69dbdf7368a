"""The date of the base, which is the upstream source tree that a vendor's release is built from.

Upgrade notes are written for the base. Each vendor numbers its own releases, so a release's version
does not tell which of those notes apply to it. This date does.
"""

DATE = "2027-01-10"
"""The date of the newest section of CHANGELOG.md. A test keeps the two equal."""
