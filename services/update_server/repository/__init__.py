"""The TUF repository, which is where the operating system's packages and channels come from.

`location` says where it is, `reader` verifies it, `mirror` keeps the database equal to it, and
`files` serves it to machines. `advisories` reads its lists of known vulnerabilities.
Machines verify everything again with their own root, so they do not have to trust the server.
"""
