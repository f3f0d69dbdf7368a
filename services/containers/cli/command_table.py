"""The commands of `gear`. Only the module of the command that runs is imported."""

from __future__ import annotations

from services.lib.cli.commands import Command
from services.lib.cli.flags import Flag

JSON = Flag("json", "print the result as JSON")


def _command(
    name: str, module: str, function: str, summary: str = "", json: bool = False
) -> Command:
    """Return a command. Aliases, and commands that only programs call, have no `summary`.

    `module` is written in full, so that the build finds it and ships it. `FUNCTION(args, client)`
    runs the command, and returns None or an exit status. Its docstring is the command's help.
    `FUNCTION_arguments(parser)`, if it exists, declares the arguments.
    """
    return Command(name, "", summary, f"{module}:{function}", (JSON,) if json else ())


_INSTALL = "services.containers.cli.commands.install"
_LIFECYCLE = "services.containers.cli.commands.containers"
_ONE_OFF = "services.containers.cli.commands.one_off"
_COMPOSE = "services.containers.cli.commands.compose"
_BACKUP = "services.containers.cli.commands.backup"
_BUILD = "services.containers.cli.commands.build"
_GIT = "services.containers.cli.commands.repositories"
_KEYS = "services.containers.cli.commands.keys"
COMMANDS = (
    # Containers and environments
    _command(
        "install", _INSTALL, "install", "Install an image as a service, or replace it.", json=True
    ),
    _command("start", _LIFECYCLE, "start", "Start containers.", json=True),
    _command("stop", _LIFECYCLE, "stop", "Stop containers.", json=True),
    _command("restart", _LIFECYCLE, "restart", "Restart containers.", json=True),
    _command(
        "rollback", _LIFECYCLE, "rollback", "Return containers to their last version.", json=True
    ),
    _command(
        "update", _LIFECYCLE, "update", "Give containers the newest image of a tag.", json=True
    ),
    _command("status", _LIFECYCLE, "status", "Show the state of containers.", json=True),
    _command("logs", _LIFECYCLE, "logs", "Show the output of a container or a project.", json=True),
    _command(
        "ps", _LIFECYCLE, "ps", "List the containers of a project, or all of them.", json=True
    ),
    _command("list-units", _LIFECYCLE, "list_units", "List containers.", json=True),
    _command("delete", _LIFECYCLE, "delete", "Remove containers or projects."),
    _command("purge", _LIFECYCLE, "purge", "Remove all containers."),
    _command("set-env", _LIFECYCLE, "set_env", "Set environment variables."),
    _command("env", _LIFECYCLE, "env", "Show environment variables.", json=True),
    _command("clean", _LIFECYCLE, "clean", "Clean up after interrupted changes.", json=True),
    _command("run", _ONE_OFF, "run", "Run a command in a temporary copy of a container."),
    _command("exec", _ONE_OFF, "execute", "Run a command in a running container."),
    _command("backup", _BACKUP, "backup", "Save a container's volumes to a file.", json=True),
    _command("restore", _BACKUP, "restore", "Load a container's volumes from a file.", json=True),
    _command("reset-udp", "services.containers.cli.commands.udp_flows", "reset_udp"),
    _command("change-over", "services.containers.cli.commands.change_over", "change_over"),
    _command("check-data", "services.containers.cli.commands.check_data", "check_data"),
    #
    # Links and deployments
    _command(
        "link", "services.containers.cli.commands.link", "link", "Set or test links.", json=True
    ),
    _command(
        "deploy",
        "services.containers.cli.commands.deploy",
        "deploy",
        "Deploy an application from a JSON or Compose file.",
        json=True,
    ),
    _command("up", _COMPOSE, "up", "Deploy the Compose project of this directory.", json=True),
    _command("down", _COMPOSE, "down", "Remove the Compose project of this directory."),
    _command("pull", _COMPOSE, "pull", "Pull the images of a Compose project."),
    _command("config", _COMPOSE, "config", "Check a Compose project, and print it."),
    _command("prepare-unit", "services.containers.deploy.unit_command", "prepare_unit"),
    #
    # Builds, repositories and keys
    _command("build", _BUILD, "build", "Build an image from source code.", json=True),
    _command("list-builds", _BUILD, "list_builds", "List running and recent builds.", json=True),
    _command("create-repo", _GIT, "create_repo", "Create a Git repository to push to.", json=True),
    _command("init-repo", _GIT, "create_repo", json=True),
    _command("delete-repo", _GIT, "delete_repo", "Delete a Git repository."),
    _command("list-repos", _GIT, "list_repos", "List the Git repositories.", json=True),
    _command("receive-push", "services.containers.cli.commands.receive_push", "receive_push"),
    _command(
        "add-keys", _KEYS, "add_keys", "Allow ssh into a container or a repository.", json=True
    ),
    _command("remove-keys", _KEYS, "remove_keys", "Take ssh keys away.", json=True),
    _command("list-keys", _KEYS, "list_keys", "List the ssh keys.", json=True),
    _command("ssh-session", "services.containers.ssh.session", "ssh_session"),
    #
    # Image trust
    _command(
        "trust",
        "services.containers.cli.commands.trust",
        "trust",
        "Require signed images.",
        json=True,
    ),
    #
    # Copies and the API
    _command(
        "copy",
        "services.containers.cli.commands.copy",
        "copy",
        "Copy an image or a volume to other hosts.",
        json=True,
    ),
    _command("daemon", "services.containers.cli.commands.daemon", "daemon", "Serve the REST API."),
    _command(
        "tls",
        "services.containers.cli.commands.tls",
        "tls",
        "Open or close the API's TCP port, with mutual TLS.",
        json=True,
    ),
    _command("dial-stdio", "services.containers.daemon.stdio", "dial_stdio"),
    _command(
        "version",
        "services.containers.cli.commands.version",
        "version",
        "Show gear's version.",
        json=True,
    ),
)
