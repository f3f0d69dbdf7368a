"""Tests of the source tree itself: imports, tiers, docs, the build graph and the scripts.

The parts, from top to bottom:

    docs          tests of the manual: its structure, its site and its examples
    graph         integration tests of the Pants plugin, run in a small generated repository
    hosts         the first commands, as an ordinary user on imitations of other distributions
    image_python  runs unit tests again, under the image's Python
    import_graph  the modules of the source tree and their imports, found without running them
    remote        tests of the remote cache and of remote execution, against servers on this host
    rootfs        static checks of the root file system overlay in `os/rootfs`, without building an
                  image
"""
