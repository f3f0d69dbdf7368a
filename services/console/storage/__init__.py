"""What fills STATE (`usage`), and the images that can be removed from it (`images`).

The Storage page lists and changes disks with `strakectl disk`.
"""
