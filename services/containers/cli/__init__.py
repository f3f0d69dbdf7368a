"""The frame of the `gear` command: the command table, flag parsing, and output.

The commands themselves are in the packages of their features.
"""
