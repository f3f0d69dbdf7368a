"""Build reproducible Python wheels and source distributions, for use without a git clone.

The parts, from top to bottom:

    backend      the PEP 517 build backend that pip calls
    contents     assembles the packages; both `./strake package` and `backend` call it
    modules      finds the modules that the programs import
    metadata     generates METADATA and the entry points
    names        rewrites module names so that everything is installed under `strake`
    archive      writes the wheel's zip file
    tree         archives the source tree for the wheel and the source distribution
    front, pool  installed as `strake/__init__.py` and `strake/_pool.py`
    errors       WheelError

Modules are renamed at packaging time. That keeps the paths in the repository short and avoids a
second copy of the sources.
"""
