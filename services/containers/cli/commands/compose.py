"""Compose's verbs `up`, `down`, `pull` and `config`, with the flags that its users type."""

from __future__ import annotations

import os
import sys
from argparse import ArgumentParser, Namespace

from services.containers.api.errors import Invalid
from services.containers.cli.commands import deploy
from services.containers.cli.output import print_json
from services.containers.cli.parser import Parser, UsageError
from services.containers.client import LOCAL, Client, logins
from services.containers.deploy import file_format, source
from services.containers.deploy.description import Description

_OWN_FLAGS = ("--allow-host-access", "--allow-empty", "--allow-shared", "--use-outdated")


def up_arguments(parser: ArgumentParser) -> None:
    _add_file(parser)
    parser.add_argument("services", nargs="*", metavar="SERVICE", help="default: all of them")
    parser.add_argument("--pull", choices=("always", "missing"), help="default: missing")
    parser.add_argument(
        "--timeout",
        "--wait-timeout",
        type=int,
        metavar="SECONDS",
        help="how long to wait for each container",
    )
    parser.add_argument("--dry-run", action="store_true", help="show the changes, but make none")
    parser.add_argument("--no-deps", action="store_true", help="leave their dependencies alone")
    parser.add_argument(
        "--force-recreate", action="store_true", help="replace containers even if nothing differs"
    )
    for flag in _OWN_FLAGS:
        parser.add_argument(flag, action="store_true", help="see `gear deploy --help`")
    for flags in (("-d", "--detach"), ("--build",), ("--wait",), ("--remove-orphans",)):
        parser.add_argument(*flags, action="store_true", help="gear always does this")


def up(args: Namespace, client: Client) -> int:
    """Deploy the Compose project of this directory, as `gear deploy` does."""
    flags = _deploy_flags(args)
    flags.pull = args.pull == "always"
    return deploy.deploy(flags, client)


def down_arguments(parser: ArgumentParser) -> None:
    _add_file(parser)
    parser.add_argument("-v", "--volumes", action="store_true", help="also remove its volumes")
    parser.add_argument("--dry-run", action="store_true", help="show the changes, but make none")
    parser.add_argument("--remove-orphans", action="store_true", help="gear always does this")


def down(args: Namespace, client: Client) -> int:
    """Remove the Compose project of this directory, as `gear deploy --remove` does."""
    flags = _deploy_flags(args)
    flags.remove = True
    return deploy.deploy(flags, client)


def pull_arguments(parser: ArgumentParser) -> None:
    _add_file(parser)
    parser.add_argument("services", nargs="*", metavar="SERVICE", help="default: all of them")


def pull(args: Namespace, client: Client) -> None:
    """Pull the images of this directory's Compose project. `gear up` then switches to them."""
    components = _read(args).components
    if unknown := set(args.services) - components.keys():
        raise Invalid(
            f"the file has no active service {min(unknown)}", f"use {', '.join(components)}"
        )
    chosen = (components[name] for name in args.services or components)
    images = (component.template.image for component in chosen if not component.build)
    for image in dict.fromkeys(images):
        if not image.startswith("localhost/"):
            _pull(client, image)


def config_arguments(parser: ArgumentParser) -> None:
    _add_file(parser)
    parser.add_argument("-q", "--quiet", action="store_true", help="only check the file")
    parser.add_argument("--services", action="store_true", help="print the services' names")
    parser.add_argument("--images", action="store_true", help="print the images' names")


def config(args: Namespace, client: Client) -> None:
    """Check this directory's Compose project, and print it as gear reads it.

    The output is a deployment file in JSON, without the values of variables and secrets.
    """
    wanted = _read(args)
    if args.services:
        print(*wanted.components, sep="\n")
    elif args.images:
        print(
            *dict.fromkeys(component.template.image for component in wanted.components.values()),
            sep="\n",
        )
    elif not args.quiet:
        print_json(file_format.to_json(wanted))


def _add_file(parser: ArgumentParser) -> None:
    add = parser.add_argument
    add(
        "-f",
        "--file",
        action="append",
        default=[],
        help="default: the Compose file in this directory",
    )
    add("-p", "--project-name", "--name", dest="name", default="", help="the project's name")
    add("--env-file", action="append", default=[], metavar="FILE", help="in place of its .env")
    add("--profile", action="append", default=[], help="also take the services of this profile")


def _file(args: Namespace) -> str:
    """Return the project's file, and choose the profiles with which it is read."""
    if args.profile:
        os.environ["COMPOSE_PROFILES"] = ",".join(args.profile)
    if len(args.file) > 1:
        raise UsageError(
            "gear takes one --file", "list several in COMPOSE_FILE in the project's .env"
        )
    return str(args.file[0]) if args.file else deploy.default_file()


def _deploy_flags(args: Namespace) -> Namespace:
    """Return the defaults of `gear deploy`, with what the user has passed."""
    parser = Parser("gear deploy", None)
    deploy.deploy_arguments(parser)
    return Namespace(
        **{
            **vars(parser.parse([])),
            "json": False,
            **vars(args),
            "pull": False,  # Compose's --pull takes a word, which `up` converts.
            "source": _file(args),
        }
    )


def _read(args: Namespace) -> Description:
    file = source.read(_file(args), name=args.name, env_files=args.env_file, host_access=True)
    sys.stderr.writelines(f"warning: {warning}\n" for warning in file.warnings)
    return file.description


def _pull(client: Client, image: str) -> None:
    body = {"Images": [image], "Fresh": [image]}
    logins.retried(
        lambda login: client.request(LOCAL, "POST", "/deployments/pull", body | login),
        lambda: image,
    )
