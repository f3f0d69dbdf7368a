"""The commands for work on the source tree.

The parts, from top to bottom:

    completion  `./strake completion`: print the completion script for bash, zsh or fish
    docs        `./strake docs`: build and serve the manual, and regenerate its reference
    doctor      `./strake doctor`: check the prerequisites of the build host
    manual      `./strake manual`: generate man pages from the `--help` texts
    run         `./strake run`: run a service or client program from the source tree
    worker      `./strake worker`: run the build steps of other hosts
"""
