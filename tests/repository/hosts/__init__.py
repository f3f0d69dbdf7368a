"""The check `hosts`: Strake's first commands work for an ordinary user on other kinds of Linux.

The parts, from top to bottom:

    imitation  a minimal root file system that imitates a host, and commands in it
    launcher   the process that enters that root as an ordinary user

`testkit_archives` has the mocks of Debian's mirrors and of its snapshot archive.
"""
