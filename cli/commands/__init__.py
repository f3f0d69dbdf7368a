"""The commands of `./strake`, one module per command or per family of related commands.

`cli.command_table` maps each command name to its module, which is imported on first use. A
command's docstring is its `--help` text and its man page.

The parts, from top to bottom:

    development  work on the source tree: `doctor`, `run`, `worker`, `docs` and others
    testing      scenarios, benchmarks and fault injection: `try`, `bench`, `torture`
    releases     cut, publish and inspect releases: `cut`, `promote`, `keys`, `verify` and others
    system       define, build and run the system: `build`, `boot`, `config`, `brand` and others
    schedule     templates that run a command daily: a systemd timer, a cron line or a CI job
"""
