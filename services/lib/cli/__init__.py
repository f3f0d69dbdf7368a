"""The parts that command-line programs share. Each program keeps its own table of commands.

The parts, from top to bottom:

    help               the layout of help texts
    commands           the rows of a table of commands, and their lookup
    flags              flags in the syntax of Go's `flag` package or of pflag, and their variables
    values, durations  converters for the values of flags and settings
    table              aligned columns
    exits              the error output and exit status of a `main`

Short-lived commands load these modules, so they import little, and this file imports nothing.
"""
