"""File trees in memory, and the archives that they are read from and written to.

The parts, from top to bottom:

    oci          container images, and their archives in the OCI image layout
    debs, merge  unpack packages into one tree, in place of dpkg
    layers       the layers of container images, as changes to an in-memory tree
    stack        a root tree that is stored as a layer on top of base.tar
    tarball      reproducible tar archives of a tree, with an index for incremental rebuilds
    timestamp    the time of modification that all files of an image have
    nodes        in-memory model of a file tree
"""
