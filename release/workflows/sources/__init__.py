"""Keep what a release was made from: its binary packages, and its corresponding source code.

The parts, from top to bottom:

    bundle      writes the directory that recipients of the release get
    archive     the binary packages of every cut, in the repository
    brand_lock  locks the sources of a brand's own packages
    collect     finds and downloads the Debian source packages of a release
    sdists      downloads the source distributions of its Python packages
    own         the release's own source tree, and its kernel configuration
"""
