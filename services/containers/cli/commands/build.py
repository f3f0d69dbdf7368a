"""`gear build` and `gear list-builds`."""

from __future__ import annotations

import os
import re
import sys
from argparse import SUPPRESS, ArgumentParser, Namespace

from services.containers import urls
from services.containers.api.errors import NotFound
from services.containers.cli.commands.containers import add_env_file, read_variables
from services.containers.cli.output import print_json
from services.containers.cli.parser import UsageError
from services.containers.client import Client, parse_host
from services.containers.model import environment
from services.lib.cli.table import format_table
from services.lib.text import textfile

_DOCKER_SOCKETS = ("unix:///var/run/docker.sock", "unix:///run/docker.sock")


def build_arguments(parser: ArgumentParser) -> None:
    parser.usage = "gear build SOURCE [BUILDER] TAG [NAME=VALUE...] [OPTION...]"
    add = parser.add_argument
    add("words", nargs="*", help=SUPPRESS)
    add("-r", "--ref", default="", help="the branch, tag or commit to build")
    add("--test", default="", metavar="COMMAND", help="a shell command to run in the new image")
    add("-s", "--scripts", default="", metavar="URL", help="where to get the s2i scripts")
    add_env_file(parser)
    add("--env-url", metavar="URL", help="download variables")
    add("--clean", action="store_true", help="reuse nothing from earlier builds")
    add("--rm", action="store_true", help="remove the image that had the tag, unless it is in use")
    add("--callbackUrl", default="", metavar="URL", help="POST the outcome to this URL")
    add("--timeout", type=int, metavar="SECONDS", help="stop the build after it (default: 3600)")
    add("--engine", help="podman or buildkit (default: buildkit if its daemon is running)")
    add("--verbose", action="store_true", help="also show the Containerfile")
    add("--host", default="", help="build on this machine, which keeps the image")
    add("-S", "--docker-socket", default=_DOCKER_SOCKETS[0], help=SUPPRESS)


def build(args: Namespace, client: Client) -> None:
    """Build an image from SOURCE, which is a Git URL or a directory, and name it TAG.

    With BUILDER, the source is assembled in that image: by its source-to-image (s2i) scripts, or,
    for plain images such as python and node, by the conventions of the language. Without BUILDER,
    the source's Containerfile or Dockerfile is built.

    The tag moves only after the test has passed: --test, or the source's .s2i/bin/test.
    """
    # The first word is SOURCE, even if it contains "=".
    others, variables = read_variables(args, args.words[1:])
    words = args.words[:1] + others
    if len(words) not in (2, 3):
        raise UsageError(
            "expected SOURCE [BUILDER] TAG", "see the usage", command="gear build --help"
        )
    if args.docker_socket not in _DOCKER_SOCKETS:
        raise UsageError(
            "--docker-socket is not supported: gear stores images in podman", "use --host"
        )
    host = parse_host(args.host)
    body = {
        "Source": location(words[0], is_local=host.is_local),
        "BaseImage": words[1] if len(words) == 3 else "",
        "Tag": words[-1],
        "Ref": args.ref,
        "Environment": (_download_variables(args.env_url) if args.env_url else {}) | variables,
        "ScriptsUrl": _scripts_url(args.scripts, is_local=host.is_local),
        "Test": args.test,
        "Clean": args.clean,
        "RemovePreviousImage": args.rm,
        "Verbose": args.verbose,
        "CallbackUrl": args.callbackUrl,
        "Timeout": args.timeout,
    }
    if args.engine:
        body["Engine"] = args.engine
    response = client.request(host, "POST", "/build-image", body)
    if args.json:
        print_json(response.data)
    else:
        print(response.text, end="")


def location(text: str, *, is_local: bool) -> str:
    """Return a URL as it is, and a path as an absolute one, which the API needs."""
    if not text or (re.match(r"[^/]+:", text) and not os.path.isdir(text)):
        return text
    if not is_local:
        hint = "use a Git URL, or file:///PATH for a repository on that machine"
        raise UsageError(f"another machine cannot read the directory {text}", hint)
    return os.path.abspath(text)


def _scripts_url(text: str, *, is_local: bool) -> str:
    path = text.removeprefix("file://")
    return f"file://{os.path.abspath(path)}" if is_local and path and "://" not in path else text


def _download_variables(url: str) -> dict[str, str]:
    where = urls.shown(url)
    if (body := urls.download(url)) is None:
        raise NotFound(f"{where}: HTTP status 404")
    variables, warnings = environment.parse_file(textfile.decode(body, where), where)
    sys.stderr.writelines(f"warning: {warning}\n" for warning in warnings)
    return variables


def list_builds_arguments(parser: ArgumentParser) -> None:
    parser.add_argument("host", nargs="?", default="", metavar="HOST", help="default: this machine")


def list_builds(args: Namespace, client: Client) -> None:
    """List the running builds and the last 50 finished ones, oldest first."""
    document = client.request(parse_host(args.host), "GET", "/builds").data
    if args.json:
        print_json(document)
        return
    outcomes = {"running": "running", "exited": "built"}
    rows = [
        (
            entry["Started"],
            entry["Tag"],
            entry["Source"],
            entry.get("Commit", "")[:12] or "-",
            outcomes.get(entry["SubState"]) or entry["Error"],
        )
        for entry in document["Builds"]
    ]
    print(format_table([("STARTED", "TAG", "SOURCE", "COMMIT", "RESULT"), *rows]))
