"""Copy images and volumes from host to host without a registry.

The client reads an archive from one host's API and streams it into another's, so the hosts need not
reach each other. The receiving host checks all of an archive before the image or the volume appears
under its name.

The parts, from top to bottom:

    backup    keeps volumes in a file, through the same routes
    images    the routes that list, send and receive images
    volumes   the routes that send and receive podman's volumes
    checksum  a SHA-256 checksum in one more block at the end of a tar archive, where tar ignores it
    copy      streams an image or a volume from one host's API into another's
    lookup    asks podman about one image or volume
"""
