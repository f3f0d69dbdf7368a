"""The machine's one list of problems, and the commands that show it.

The list is worked out whenever it is asked for, so no process keeps running. Other services add to
it through `services.lib.machine.problems`.

The layers, from top to bottom:

    __main__, status       `strakectl health`, with the login message; `strakectl status`
    metrics, bundle        `strakectl metrics`, with its socket; `strakectl support-bundle`
    licences               `strakectl licences`
    report                 the list, and its formats
    user_units             the check of users' own units, with its socket
    storage, system, certificates   the checks
    kernel_modules         the check of a vendor's kernel modules
    secrets                removes secrets from text
    startup                what the commands put off loading
"""
