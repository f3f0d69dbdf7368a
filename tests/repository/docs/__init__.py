"""Tests of the manual: its structure, its site and its examples.

The parts, from top to bottom:

    tutorial  follows a tutorial in a new clone, with real builds and a real machine
    manual    the manual's pages, for the tests
    terminal  a terminal into which a test types, as a reader of a tutorial does
"""
