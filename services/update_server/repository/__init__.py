"""The TUF repository, which is where the operating system's packages and channels come from.

Machines verify everything again with their own root, so they do not have to trust the server.

The parts, from top to bottom:

    importer    keeps the database equal to the repository
    reader      verifies the repository and reads its releases, as a machine would
    files       serves the repository's files, with range requests, so that machines need no second
                server
    advisories  downloads the repository's lists of known vulnerabilities
    location    where the repository is: a directory or a URL, with plain files or an OCI export
"""
