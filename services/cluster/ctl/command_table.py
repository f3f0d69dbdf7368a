"""The table of all `fleetctl` commands: those of the scheduler, and the cluster manager's own.

An `exact` command cannot be abbreviated. That keeps the abbreviations of the scheduler's commands
unambiguous: `health` is exact, so that `fleetctl he` still means `help`. A `standalone` command
gets no client, and connects by itself if it needs to.
"""

from __future__ import annotations

from services.fleet.ctl import command_table as scheduler
from services.fleet.ctl.command_table import (
    ATTEMPTS,
    FULL,
    JSON,
    NO_BLOCK,
    NO_LEGEND,
    SSH_PORT,
    fields,
    group,
)
from services.lib.cli.commands import Command, in_package
from services.lib.cli.flags import Flag
from services.lib.cli.values import boolean

COMMANDS = scheduler.COMMANDS + in_package(
    "services.cluster.ctl",
    group("backup", "Back up a secure cluster, and restore it", "backups:COMMANDS"),
    group("config", "Store configs for groups of machines, and roll them out", "config:COMMANDS"),
    Command(
        "evict",
        "MACHINE",
        "Remove a machine from a secure cluster, and keep it out",
        "eviction:evict",
        (
            Flag("keep-token", "Do not revoke the token with which the machine joined", boolean),
            ATTEMPTS,
            NO_BLOCK,
        ),
        exact=True,
    ),
    Command(
        "health",
        "",
        "Check the quorum, members, space, certificates and backups; exit with 1 if one is bad",
        "health:health",
        (Flag("json", "Print the report as JSON", boolean),),
        standalone=True,
        exact=True,
    ),
    Command(
        "join",
        "TOKEN-FILE|-",
        "Make this machine a worker of a secure cluster",
        "join:join",
        (Flag("force", "Accept another CA than the one that this worker trusts", boolean),),
        standalone=True,
        exact=True,
    ),
    Command(
        "leave",
        "",
        "Move this machine's units away, and remove it from its secure cluster",
        "members:leave",
        (Flag("force", "Stop the units that cannot move", boolean),),
        standalone=True,
        exact=True,
    ),
    Command(
        "list-certificates",
        "",
        "List the machines of a secure cluster, with their roles and certificates",
        "eviction:list_certificates",
        (FULL, NO_LEGEND, JSON),
    ),
    Command(
        "list-endpoints",
        "[UNIT...]",
        "List the DNS names, addresses and ports of the healthy units",
        "discovery:list_endpoints",
        (FULL, NO_LEGEND, JSON, fields("name,address,ports,unit,machine")),
    ),
    Command(
        "rotate-ca",
        "",
        "Replace a secure cluster's CA and all certificates, without downtime",
        "rotation:rotate",
        (
            Flag("ca-cert", "Certificate of your own CA, which signs the new one", default=""),
            Flag("ca-key", "Key of your own CA; it is not sent to the cluster", default=""),
            Flag("ca-dedicated", "Send that key to the members, and sign with it", boolean),
            Flag("self-signed", "Stop using your own CA", boolean),
            ATTEMPTS,
            NO_BLOCK,
        ),
        exact=True,
    ),
    group("token", "Manage the join tokens of a secure cluster", "tokens:COMMANDS"),
    group("user", "Manage the people who may use a secure cluster", "users:COMMANDS"),
    group("grant", "Manage the etcd keys that workers may use", "grants:COMMANDS"),
    group("member", "Add, change and recover the members of a secure cluster", "members:COMMANDS"),
    Command(
        "secure",
        "DIRECTORY",
        "Secure an open cluster while it runs, with the directory from `cluster init`",
        "secure:secure",
        (
            Flag(
                "workers", "Comma-separated SSH addresses of the machines without etcd", default=""
            ),
            Flag("dry-run", "Only check the cluster, and list the keys that need a grant", boolean),
            Flag("keep-open", "Turn TLS on, but still admit clients without it", boolean),
            Flag("allow-outage", "Go on with fewer than three members", boolean),
            SSH_PORT,
        ),
        standalone=True,
        exact=True,
    ),
)
