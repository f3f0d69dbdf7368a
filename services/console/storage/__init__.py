"""The backend of the Storage page: what fills STATE, and the images that can be removed.

The Storage page lists and changes disks with `strakectl disk`.

The parts, from top to bottom:

    usage  divides the used space of the file system that holds /var among its users
"""
