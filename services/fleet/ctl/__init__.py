"""`fleetctl`: the commands, flags, output and exit codes of fleet 1.0, plus extensions.

- `command_table` declares the commands, and `flags` parses the command line.
- `lifecycle`, `lists`, `inspection`, `maintenance`, `containers`, `remote` and `help` implement the
  commands.
- `unit_sources` and `submission` find and submit unit files, and `waiting` waits for the result,
  which `verdicts` judges.
- `endpoint` connects to the API. `client` calls it, using `connection`, `cache` and `event_stream`.
- `units`, `columns`, `ssh` and `errors` are shared helpers.

Commands and slow imports are loaded on demand, because scripts call `fleetctl` many times.
"""
