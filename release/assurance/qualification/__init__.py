"""The signed test results in a repository. `release.rules` says how they count.

From top to bottom:

    published   reads what a published release has passed
    gate        collects the results and rebuilds by which a release is judged
    evidence    verifies results, and stores them in the repository
    statement   encodes a result as an in-toto statement

`tests.runner` runs the checks.
"""
