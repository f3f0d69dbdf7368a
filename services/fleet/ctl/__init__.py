"""`fleetctl`, with the commands, flags, columns, texts and exit codes of fleet 1.0, and more.

`command_table` declares the commands, `flags` reads what is typed, `endpoint` finds the API and
`client` talks to it. Commands are imported when they are called, and little else is, since scripts
call `fleetctl` many times.
"""
