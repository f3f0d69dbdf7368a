"""Generate the download pages of a release repository.

The pages are static HTML without scripts or external assets, so any web server can host them. They
are informational only: machines and `./strake verify` rely solely on signed metadata.

The parts, from top to bottom:

    publish       writes the pages into the repository
    page          renders the front page, release pages and comparisons
    security      the sections about vulnerabilities and support
    catalogue     reads the releases of each channel from the repository
    platforms     the download options and their installation instructions
    security_txt  the repository's security.txt (RFC 9116), which tells researchers where to report

`testkit` has a strict HTML parser for tests.

`release.publishing.serve` renders the same pages on request, with verification results.
"""
