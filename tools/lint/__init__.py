"""Lint shell scripts and JavaScript, for `./pants lint`: `python -m tools.lint FILE...`.

It runs before any Python package is installed, so it imports none. From top to bottom:

    linters     runs the pinned ShellCheck and ESLint
    selection   tells a file's language, and whether exempt.txt lists the file
"""
