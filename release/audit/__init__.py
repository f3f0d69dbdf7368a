"""Find the known vulnerabilities of a release.

- `model`: the packages of a release, and the findings.
"""
