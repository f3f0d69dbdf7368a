"""Generate the download pages of a release repository.

The pages are static HTML without scripts or external assets, so any web server can host them. They
are informational only: machines and `./strake verify` rely solely on signed metadata.

catalogue  reads the releases of each channel from the repository
platforms  the download options and their installation instructions
theme      a brand's name, logo, colour and links
frame      the stylesheet and the HTML skeleton
page       renders the front page, release pages and comparisons
security   the sections about vulnerabilities and support; `security_txt` renders that file
publish    writes the pages into the repository
testkit    a strict HTML parser for tests

`release.publishing.serve` renders the same pages on request, with verification results.
"""
