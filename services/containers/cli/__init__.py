"""The `gear` program.

The parts, from top to bottom:

    __main__       finds a command in the table, and imports only its module
    commands       the commands
    names          the arguments of commands that act on several containers: `NAME...` and
                   `--with FILE`
    command_table  the table of commands
    output         what commands print: JSON, streams and errors
    parser         argparse, with the habits of the Go library that geard used
"""
