"""`updateservicectl`, the command-line client of the update server's REST API.

It has the commands, flags, variables, table columns and exit statuses of CoreOS's client for
CoreUpdate. `flags` parses a command line against the tables of `Command`s in the other modules, and
`Call` gives a command its flags, the API client and its output. None of this imports the server's
frameworks, so a command starts quickly.

The parts, from top to bottom:

    groups           the command `group`
    rollouts         the command `rollout`
    admin            the commands for users, tokens, webhooks, reboot locks and the audit log
    catalog          the commands `app` and `channel`
    instances        the command `instance`
    packages         the command `package`
    plans            the flags that describe a rollout's plan
    vulnerabilities  the command `vulnerability`: which machines lack a fix, and why
    watch            the command `watch`: an Omaha client that runs a program for each new version
    call             one run of a command: its flags, the API client, and its output
    client           the client of the REST API
    flags            the command line and its help
"""
