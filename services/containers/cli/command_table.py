"""The commands of `gear`. Only the module of the command that runs is imported."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple


class Command(NamedTuple):
    """A command of `gear`, and the function that implements it."""

    name: str
    module: str
    """The function's module. It is written in full, so that the build finds it and ships it."""
    function: str
    """`FUNCTION(args, client)` runs the command, and returns None or an exit status. Its docstring
    is the command's help. `FUNCTION_arguments(parser)`, if it exists, declares the arguments."""
    summary: str = ""
    """The line in `gear --help`. Aliases and commands that only programs call have none."""
    json: bool = False
    """Whether the command accepts `--json`, as `args.json`."""


_INSTALL = "services.containers.cli.commands.install"
_LIFECYCLE = "services.containers.cli.commands.containers"
_ONE_OFF = "services.containers.cli.commands.one_off"
_COMPOSE = "services.containers.cli.commands.compose"
_BACKUP = "services.containers.cli.commands.backup"
_BUILD = "services.containers.cli.commands.build"
_GIT = "services.containers.cli.commands.repositories"
_KEYS = "services.containers.cli.commands.keys"
COMMANDS: Sequence[Command] = (
    # Containers and environments
    Command(
        "install", _INSTALL, "install", "Install an image as a service, or replace it.", json=True
    ),
    Command("start", _LIFECYCLE, "start", "Start containers.", json=True),
    Command("stop", _LIFECYCLE, "stop", "Stop containers.", json=True),
    Command("restart", _LIFECYCLE, "restart", "Restart containers.", json=True),
    Command(
        "rollback", _LIFECYCLE, "rollback", "Return containers to their last version.", json=True
    ),
    Command(
        "update", _LIFECYCLE, "update", "Give containers the newest image of a tag.", json=True
    ),
    Command("status", _LIFECYCLE, "status", "Show the state of containers.", json=True),
    Command("logs", _LIFECYCLE, "logs", "Show the output of a container or a project.", json=True),
    Command("ps", _LIFECYCLE, "ps", "List the containers of a project, or all of them.", json=True),
    Command("list-units", _LIFECYCLE, "list_units", "List containers.", json=True),
    Command("delete", _LIFECYCLE, "delete", "Remove containers or projects."),
    Command("purge", _LIFECYCLE, "purge", "Remove all containers."),
    Command("set-env", _LIFECYCLE, "set_env", "Set environment variables."),
    Command("env", _LIFECYCLE, "env", "Show environment variables.", json=True),
    Command("clean", _LIFECYCLE, "clean", "Clean up after interrupted changes.", json=True),
    Command("run", _ONE_OFF, "run", "Run a command in a temporary copy of a container."),
    Command("exec", _ONE_OFF, "execute", "Run a command in a running container."),
    Command("backup", _BACKUP, "backup", "Save a container's volumes to a file.", json=True),
    Command("restore", _BACKUP, "restore", "Load a container's volumes from a file.", json=True),
    Command("reset-udp", "services.containers.cli.commands.udp_flows", "reset_udp"),
    Command("change-over", "services.containers.cli.commands.change_over", "change_over"),
    Command("check-data", "services.containers.cli.commands.check_data", "check_data"),
    #
    # Links and deployments
    Command(
        "link", "services.containers.cli.commands.link", "link", "Set or test links.", json=True
    ),
    Command(
        "deploy",
        "services.containers.cli.commands.deploy",
        "deploy",
        "Deploy an application from a JSON or Compose file.",
        json=True,
    ),
    Command("up", _COMPOSE, "up", "Deploy the Compose project of this directory.", json=True),
    Command("down", _COMPOSE, "down", "Remove the Compose project of this directory."),
    Command("pull", _COMPOSE, "pull", "Pull the images of a Compose project."),
    Command("config", _COMPOSE, "config", "Check a Compose project, and print it."),
    Command("prepare-unit", "services.containers.deploy.unit_command", "prepare_unit"),
    #
    # Builds, repositories and keys
    Command("build", _BUILD, "build", "Build an image from source code.", json=True),
    Command("list-builds", _BUILD, "list_builds", "List running and recent builds.", json=True),
    Command("create-repo", _GIT, "create_repo", "Create a Git repository to push to.", json=True),
    Command("init-repo", _GIT, "create_repo", json=True),
    Command("delete-repo", _GIT, "delete_repo", "Delete a Git repository."),
    Command("list-repos", _GIT, "list_repos", "List the Git repositories.", json=True),
    Command("receive-push", "services.containers.cli.commands.receive_push", "receive_push"),
    Command(
        "add-keys", _KEYS, "add_keys", "Allow ssh into a container or a repository.", json=True
    ),
    Command("remove-keys", _KEYS, "remove_keys", "Take ssh keys away.", json=True),
    Command("list-keys", _KEYS, "list_keys", "List the ssh keys.", json=True),
    Command("ssh-session", "services.containers.ssh.session", "ssh_session"),
    #
    # Image trust
    Command(
        "trust",
        "services.containers.cli.commands.trust",
        "trust",
        "Require signed images.",
        json=True,
    ),
    #
    # Copies and the API
    Command(
        "copy",
        "services.containers.cli.commands.copy",
        "copy",
        "Copy an image or a volume to other hosts.",
        json=True,
    ),
    Command("daemon", "services.containers.cli.commands.daemon", "daemon", "Serve the REST API."),
    Command(
        "tls",
        "services.containers.cli.commands.tls",
        "tls",
        "Open or close the API's TCP port, with mutual TLS.",
        json=True,
    ),
    Command("dial-stdio", "services.containers.daemon.stdio", "dial_stdio"),
    Command(
        "version",
        "services.containers.cli.commands.version",
        "version",
        "Show gear's version.",
        json=True,
    ),
)
