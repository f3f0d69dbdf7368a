"""`etcdctl`: the command-line client for etcd.

    python -m services.etcd.ctl --endpoints 10.0.0.1:2379 get --prefix config/

Commands, flags, environment variables, output and exit codes (`errors.ExitCode`) match etcdctl 3.5,
byte for byte wherever a script could depend on them. Help texts and hints are our own.

The parts, from top to bottom:

    app                imports the requested handler from `commands` and runs it with a
                       `CommandContext`
    commands           command handlers, with one module per group of related commands
    help, completions  generate the help text and shell completion scripts from the table
    v2_hint            explains the failure of a v2 command line that was read as v3
    api_version        sends a command line either to the package `v2` or to the v3 modules
    command_context    the context object that is passed to every command handler
    settings           builds the client configuration from the global flags
    v2                 `etcdctl` for the v2 API
    invocation         parses a command line against the table of commands
    prompt, programs, variables
                       for both APIs: the password prompt, the user's commands, and the names of
                       environment variables
    command_table      declares every command and flag
    output             renders responses, with one module per output format
    error_text         translates client errors into upstream's error messages
    errors             the exit codes of upstream etcdctl, and the exceptions that carry them
"""
