"""The table of the scheduler's commands in `fleetctl`, with their flags and help texts.

A handler gets the client of the API and the `Arguments`. A `standalone` one gets only the latter.
"""

from __future__ import annotations

from collections.abc import Sequence

from services.fleet.client.options import numeric
from services.fleet.ctl.flags import UsageError
from services.lib.cli.commands import Command, find_abbreviated, in_package, similar
from services.lib.cli.flags import Flag
from services.lib.cli.values import boolean

FULL = Flag("full", "Do not abbreviate machine IDs and hashes", boolean, short="l")
NO_LEGEND = Flag("no-legend", "Do not print column headers", boolean)
JSON = Flag("json", "Print the API objects as JSON instead of a table", boolean)
NO_BLOCK = Flag("no-block", "Do not wait for the operation to finish", boolean)
ATTEMPTS = Flag(
    "block-attempts",
    "Give up after N attempts of 2 seconds each; with 0, a unit has 15 minutes to get ready, and"
    " start --replace then rolls back",
    numeric(int),
    0,
)
PARALLEL = Flag("parallel", "With --replace, update N instances at a time", numeric(int), 1)
REPLACE = Flag("replace", "Replace a submitted unit if the local unit file differs", boolean)
SSH_PORT = Flag("ssh-port", "SSH port of the machines", numeric(int), 22)
MACHINE_COLUMNS = "machine,ip,metadata"
SIGN = Flag("sign", "", boolean)
"""Accepted and ignored, for compatibility with old scripts."""


def group(name: str, summary: str, table: str) -> Command:
    """Return a group of commands, as `config` is that of `config set`."""
    return Command(name, "COMMAND", summary, subcommands=table, exact=True)


def fields(default: str) -> Flag:
    """Return the flag that chooses the columns of a table."""
    return Flag("fields", "Comma-separated list of columns to print", default=default)


COMMANDS = in_package(
    "services.fleet.ctl",
    Command("cat", "UNIT", "Print the contents of a submitted unit", "inspection:cat"),
    Command("cordon", "MACHINE...", "Mark machines unschedulable", "maintenance:cordon"),
    Command(
        "destroy",
        "UNIT...",
        "Stop units and remove them from the cluster",
        "lifecycle:destroy",
        (ATTEMPTS, NO_BLOCK),
    ),
    Command(
        "drain",
        "MACHINE...",
        "Cordon machines and move their units to other machines",
        "draining:drain",
        (
            Flag(
                "force",
                "Also move units away from their data, and stop jobs and units that cannot move",
                boolean,
            ),
            Flag("keep-single-writers", "Leave units with their data, even with --force", boolean),
            ATTEMPTS,
            NO_BLOCK,
        ),
    ),
    Command(
        "explain",
        "UNIT...",
        "Explain why a unit was placed on its machine, or why it is not running",
        "inspection:explain",
        (JSON,),
    ),
    Command(
        "fd-forward",
        "SOCKET",
        "Proxy stdin and stdout to a Unix socket (used by --tunnel)",
        "remote:fd_forward",
        standalone=True,
    ),
    Command(
        "help", "[COMMAND]", "List the commands, or show help for one", "help:show", standalone=True
    ),
    Command(
        "journal",
        "UNIT",
        "Print the journal of a unit",
        "remote:journal",
        (
            Flag("lines", "Number of recent lines to print", numeric(int), 10),
            Flag("follow", "Keep printing new entries as they are logged", boolean, short="f"),
            Flag("output", "Output format, as in journalctl --output", default="short"),
            Flag("machine", "For a global unit, print only this machine's journal", default=""),
            Flag("sudo", "Run journalctl with sudo", boolean),
            SSH_PORT,
        ),
    ),
    Command(
        "list-machines",
        "",
        "List the machines in the cluster",
        "lists:list_machines",
        (FULL, NO_LEGEND, JSON, fields(MACHINE_COLUMNS)),
    ),
    Command(
        "list-unit-files",
        "",
        "List all submitted units, whether or not they are scheduled",
        "lists:list_unit_files",
        (FULL, NO_LEGEND, JSON, fields("unit,hash,dstate,state,target")),
    ),
    Command(
        "list-units",
        "",
        "List the scheduled units and their systemd states",
        "lists:list_units",
        (FULL, NO_LEGEND, JSON, fields("unit,machine,active,sub")),
    ),
    Command(
        "load",
        "UNIT...",
        "Schedule units on machines without starting them",
        "lifecycle:load",
        (ATTEMPTS, NO_BLOCK, REPLACE, SIGN),
    ),
    group("metadata", "Set and remove the metadata of machines", "metadata:COMMANDS"),
    Command(
        "rebalance",
        "",
        "Move units to spread each template's instances and the number of units evenly",
        "maintenance:rebalance",
        (ATTEMPTS, NO_BLOCK),
    ),
    Command(
        "recover",
        "[UNIT...]",
        "List running units that the registry has lost, and keep or discard them",
        "maintenance:recover",
        (
            Flag("keep", "Write the units into the registry, as and where they run", boolean),
            Flag("discard", "Stop or change the units, as the registry says", boolean),
            Flag("trust-workers", "With --keep, accept unit files that only workers have", boolean),
            ATTEMPTS,
            JSON,
        ),
    ),
    Command(
        "restart",
        "UNIT...",
        "Restart units on their current machines",
        "lifecycle:restart",
        (ATTEMPTS, NO_BLOCK),
    ),
    Command(
        "rolling-restart",
        "UNIT...",
        "Restart units one at a time; NAME@ selects all instances of a template",
        "rolling_restart:rolling_restart",
        (ATTEMPTS,),
    ),
    Command(
        "run",
        "--image IMAGE [-- COMMAND...]",
        "Run a container in the cluster",
        "containers:run",
        (
            Flag("image", "Container image to run", default=""),
            Flag("name", "Unit name; defaults to the image name", default=""),
            Flag(
                "publish",
                "Publish a port, as HOST_PORT:CONTAINER_PORT",
                repeated=True,
                short="p",
            ),
            Flag(
                "env",
                "Set a variable, as NAME=VALUE, or as NAME to pass yours; the value stays secret",
                repeated=True,
                short="e",
            ),
            Flag(
                "volume",
                "Mount a volume, as NAME:PATH or EXISTING_HOST_PATH:PATH",
                repeated=True,
                short="v",
            ),
            Flag(
                "data",
                "Let the unit move: its volumes are `shared` by all machines, or `disposable`",
                default="",
            ),
            Flag("memory", "Memory limit, such as 512M; also used for placement", default=""),
            Flag("cpu", "CPU limit, such as 0.5; also used for placement", default=""),
            Flag("metadata", "Require machine metadata, as KEY=VALUE", repeated=True),
            Flag("port-name", "Name a port for SRV records, as NAME:PORT", repeated=True),
            Flag(
                "health-cmd",
                "Command in the container that succeeds while it is healthy",
                default="",
            ),
            Flag("health-interval", "Time between two health checks; defaults to 5s", default=""),
            Flag("global", "Run the container on every eligible machine", boolean),
            Flag("dry-run", "Print the generated unit file without submitting it", boolean),
            ATTEMPTS,
            NO_BLOCK,
        ),
        flags_end_after=1,
    ),
    Command(
        "ssh",
        "MACHINE|UNIT [COMMAND...]",
        "Open a shell or run a command on a machine, or on a unit's machine",
        "remote:shell",
        (
            Flag("machine", "Connect to the machine with this ID or IP address", default=""),
            Flag("unit", "Connect to the machine that runs this unit", default=""),
            Flag("forward-agent", "Forward the local ssh-agent to the machine", boolean, short="A"),
            SSH_PORT,
        ),
        flags_end_after=2,
    ),
    Command(
        "start",
        "UNIT...",
        "Schedule and start units, submitting them first if necessary",
        "lifecycle:start",
        (ATTEMPTS, NO_BLOCK, REPLACE, PARALLEL, SIGN),
    ),
    Command(
        "status",
        "UNIT...",
        "Print the output of systemctl status for units",
        "remote:status",
        (SSH_PORT, Flag("no-block", "", boolean)),
    ),
    Command(
        "stop",
        "UNIT...",
        "Stop units, but keep them loaded on their machines",
        "lifecycle:stop",
        (ATTEMPTS, NO_BLOCK),
    ),
    Command(
        "submit",
        "UNIT...",
        "Upload units to the cluster without scheduling them",
        "lifecycle:submit",
        (REPLACE, SIGN),
    ),
    Command(
        "top",
        "",
        "Show capacity and usage per machine",
        "inspection:top",
        (Flag("once", "Print the table once instead of refreshing it", boolean),),
    ),
    Command("uncordon", "MACHINE...", "Mark machines schedulable again", "maintenance:uncordon"),
    Command(
        "unload",
        "UNIT...",
        "Stop and unschedule units, but keep them in the cluster",
        "lifecycle:unload",
        (ATTEMPTS, NO_BLOCK),
    ),
    Command("verify", "UNIT", "", "help:verify", standalone=True),
    Command("version", "", "Print the version", "help:version", standalone=True),
)


def require_command(name: str, table: Sequence[Command], groups: Sequence[str] = ()) -> Command:
    """Look up a command in `table`. Raises UsageError.

    `groups` has the words that came before it, such as `["config"]` for `fleetctl config set`.
    """
    if found := find_abbreviated(name, table):
        return found
    matches = similar(name, (command.name for command in table))
    suggestion = f"\n\nDid you mean this?\n\t{matches[0]}\n" if matches else ""
    raise UsageError(
        f'unknown command "{name}" for "{" ".join(("fleetctl", *groups))}"{suggestion}'
    )
