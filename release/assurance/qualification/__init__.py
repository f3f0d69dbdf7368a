"""The signed test results in a release repository.

This package stores and reads the results. `release.rules` decides whether they admit a release to a
channel.

From top to bottom:

    published   reads what a published release has passed
    gate        collects a release's results, and the reports of those who have rebuilt it
    evidence    verifies results, and stores them in the repository
    statement   encodes a result as an in-toto statement

`release.workflows.qualify` runs the checks.
"""
