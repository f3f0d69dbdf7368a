"""`gear build`: turn source code into an image.

`builder` runs a build from start to end. `source` puts the code into a work directory. The code has
either a Containerfile, or gets one from `s2i`, which implements the contract of source-to-image, or
from `recipes`, for builder images that have no s2i scripts. podman (`engine`) or `buildkit` builds
it, the test runs, and only then does the tag move. `history` records builds, and `steps` runs their
programs. `cache_keys` makes podman's cache notice build arguments.

podman builds in an `own_store` for a push, and while a signature policy is set. `bases` decides
which images a push may use, and `sandbox` keeps its programs away from the host.
"""
