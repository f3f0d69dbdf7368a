"""Command-line clients of the update agent.

The parts, from top to bottom:

    __main__         the update commands of `strakectl`
    client           `update_engine_client`
    rpm_ostree, deployments
                     `rpm-ostree`; its output formats
    log, diff        read the repository and the machine's releases
    vulnerabilities  shows the vendor's advisories about the running release
    problems         says what needs the owner
    rollback         `strakectl rollback`, with or without /etc
    installations    formats the history of updates
    show             formats the status from the agent's files, without starting the
                     agent
    local            what `log`, `diff` and `rpm-ostree` know about this machine's releases and its
                     repository
    progress, call   call the agent over D-Bus, for the commands that change the machine
    extension        `strakectl extension`: list, enable and disable system extensions
    preview          formats the agent's preview as the output of `strakectl update --dry-run`
    update_from      the options `--from` and `--accept-expired` of `strakectl update` and
                     `extension enable`
"""
