"""Run the linters and the type checker, for Pants and for `./strake presubmit`.

`python -m tools.lint FILE...` lints shell scripts and JavaScript. It runs before any Python package
is installed, so it imports none. From top to bottom:

    type_check  runs mypy
    linters     runs the pinned ShellCheck and ESLint
    selection   tells a file's language, and whether exempt.txt lists the file
"""
