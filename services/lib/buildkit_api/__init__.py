"""The messages of BuildKit's protocols, with only the fields that the client uses.

They are compatible with BuildKit's on the wire. Their packages and names are our own, so they can
be loaded beside BuildKit's. A field that may hold a file name or a program's output is `bytes`,
because Go does not require strings to be UTF-8.
"""
