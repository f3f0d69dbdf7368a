"""The accounts with which ssh leads into one container or to one Git repository.

The parts, from top to bottom:

    access  keeps the accounts `ctr-NAME` and `git-NAME`, and restricts each of their keys to one
            command
    keys    parses public keys

`services.containers.ssh` serves the logins.
"""
