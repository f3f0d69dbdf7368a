"""The commands for work on the source tree.

The parts, from top to bottom:

    clean       `./strake clean`: free disk space in the cache and in `dist/`
    completion  `./strake completion`: print the completion script for bash, zsh or fish
    docs        `./strake docs`: build and serve the manual, and regenerate its reference
    doctor      `./strake doctor`: check the prerequisites of the build host
    man_pages   `./strake man-pages`: generate man pages from the `--help` texts
    presubmit   `./strake presubmit`: format, lint and test one change
    run         `./strake run`: run a service or client program from the source tree
    venv        `./strake venv`: create a virtual environment for editors and debuggers
    worker      `./strake worker`: run the build steps of other hosts
"""
