"""The arguments of commands that act on several containers: `NAME...` and `--with FILE`."""

from __future__ import annotations

from argparse import ArgumentParser, Namespace
from collections.abc import Sequence

from services.containers.cli.parser import UsageError
from services.containers.client import Locator, parse_locator


def add_names(
    parser: ArgumentParser, metavar: str = "[HOST/]NAME", about: str = "the containers"
) -> None:
    """Declare `args.names`, and `--with`."""
    parser.add_argument("names", nargs="*", metavar=metavar, help=about)
    parser.add_argument(
        "--with",
        dest="deployment",
        metavar="FILE",
        help="also act on every container in this result file or deployed Compose file",
    )


def add_allow_shared(parser: ArgumentParser) -> None:
    parser.add_argument(
        "--allow-shared",
        action="store_true",
        help="start even if a second server, such as another PostgreSQL, writes to the same data;"
        " gear remembers this",
    )


def locators(
    args: Namespace,
    names: Sequence[str] | None = None,
    kinds: Sequence[str] = ("ctr",),
    *,
    stopping: bool = False,
) -> list[Locator]:
    """Return the host and name of each container that the arguments name, without repetitions.

    The containers are normally taken from `args.names`. If that also has words that are not
    containers, the command picks out the containers itself, and passes them as `names`.

    `kinds` are the prefixes that a name may have, such as `ctr` for `ctr://host1/web`. A name
    without a prefix gets the first of them.

    `--with FILE` adds the containers of a deployment. For a Compose file, they come in start order:
    db, then web. With `stopping`, they come in the reverse order: web, then db.
    """
    texts = list(args.names if names is None else names)
    if args.deployment:
        from services.containers.deploy import project_results, result

        members = project_results.locators(args.deployment)
        if stopping:
            members.reverse()
        # `members` is empty if FILE is not a deployed Compose file. It is then read as the result
        # file of a JSON deployment.
        texts += members or result.locators(args.deployment)
    elif not texts:
        raise UsageError("no container is named", "add NAME or HOST/NAME")
    return list(dict.fromkeys(parse_locator(text, kinds) for text in texts))
