"""Present a repository's releases: as pages, as comparisons and in other formats.

The parts, from top to bottom:

    serve   a development web server that serves a release repository and shows whether it verifies
    site    generates the download pages of a release repository
    diff    compares two releases: security fixes, packages, kernel options, ELF files, units and
            sizes
    frame   renders Jinja2 templates, with the stylesheet and the skeleton that all pages share
    export  copies releases to OCI registries, directories and OSTree repositories
    theme   a brand's name, logo, colour and links
"""
