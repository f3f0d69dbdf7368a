"""The `./strake` command line, for release engineers and contributors.

Each command parses its options, calls the package that does the work, and prints the result.
Commands are imported on first use, so that `--help` is fast.

The parts, from top to bottom:

    __main__, installed    the entry points, in a clone and in the Python package
    commands               the commands, by subject
    namespace_machine      runs a root file system in namespaces, for `boot --namespaces`
    work_tree_images       builds images for machines, and records their sources for `push`
    builds, machines       build targets and prepare virtual machines, for several commands
    options                the options and arguments that several commands share
    publication            what every command does after it has changed a repository
    remote_step            the entry point that Pants runs for each step of a build with `--remote`
    hints                  suggested commands that can be pasted into a shell
    app                    the top-level click group
    program_group, groups  the group `run`; the class of commands that have subcommands
    option_sections        the class of commands whose help groups their options
    reference              generates the manual's reference
    command_table          the top-level commands, which `--help` lists without importing them
    remote                 the global `--remote` options
    progress               progress displays for long work
    caches                 what `./strake` keeps in the user's cache to run from the source tree
    exit_status, import_errors
                           turn exceptions, signals and damaged packages into error messages
    paths                  resolves paths from the caller's directory, and detects products

`testkit` has the helpers for tests.

The exit status is 0 on success, 1 on failure (with `error:` and `hint:` lines), 2 on a usage error,
and 130 after Ctrl-C.
"""
