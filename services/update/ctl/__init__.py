"""Command-line clients of the update agent.

`__main__` implements the update commands of `strakectl`, `client` is `update_engine_client`, and
`rpm_ostree` with `deployments` is `rpm-ostree`. `show` formats the status and history from the
agent's files, without starting the agent. `log` and `diff` read the repository and the machine's
releases (`local`). Commands that change the machine call the agent over D-Bus (`call`, `progress`).
`preview` formats the result of a dry run, and `problems` says what needs the owner.
`vulnerabilities` shows the vendor's advisories about the running release.
"""
