"""`gear create-repo`, `gear delete-repo` and `gear list-repos`."""

from __future__ import annotations

from argparse import ArgumentParser, Namespace

from services.containers.cli.commands.build import location
from services.containers.cli.output import print_json
from services.containers.client import Client, parse_host, parse_locator
from services.lib.cli.table import format_table


def create_repo_arguments(parser: ArgumentParser) -> None:
    add = parser.add_argument
    add("name", metavar="[HOST/]NAME")
    add("url", nargs="?", metavar="URL", help="a repository to copy")
    add("--builder", metavar="IMAGE", help="the builder image (default: use the Containerfile)")
    add("--test", metavar="COMMAND", help="a shell command that must succeed in the new image")
    add("--branch", help="the branch to deploy (default: the first one that is pushed)")
    add("--container", metavar="NAME", help="the container to deploy (default: the same name)")
    text = "the ports to publish, if a push has to install the container"
    add("-p", "--ports", action="append", metavar="INTERNAL:EXTERNAL,...", help=text)
    text = "the limit of the repository, and of the files of a commit (default: 1G)"
    add("--max-size", metavar="SIZE", help=text)
    text = "a private image that builds may use; repeat it for several, or give '' for none"
    add("--allow-image", action="append", metavar="IMAGE", help=text)


def create_repo(args: Namespace, client: Client) -> None:
    """Create a Git repository that builds and deploys what is pushed to it.

    If the repository exists, the options that are given change its settings. To allow pushes, run
    `gear add-keys --write repo://NAME`. Its URL is then git-NAME@HOST:~
    """
    host, name, _ = parse_locator(args.name, ("repo",))
    body = {
        "Source": args.url and location(args.url, is_local=host.is_local),
        "Builder": args.builder,
        "Test": args.test,
        "Branch": args.branch,
        "Container": args.container,
        "Ports": args.ports and ",".join(args.ports),
        **({} if args.max_size is None else {"MaxSize": args.max_size}),
        **({} if args.allow_image is None else {"AllowedImages": ",".join(args.allow_image)}),
    }
    response = client.request(host, "PUT", f"/repository/{name}", body)
    if args.json:
        print_json(response.data)
    else:
        print(response.text, end="")


def delete_repo_arguments(parser: ArgumentParser) -> None:
    parser.add_argument("name", metavar="[HOST/]NAME", help="the repository")


def delete_repo(args: Namespace, client: Client) -> None:
    """Delete a Git repository and its keys. Its container keeps running."""
    host, name, _ = parse_locator(args.name, ("repo",))
    client.request(host, "DELETE", f"/repository/{name}")


def list_repos_arguments(parser: ArgumentParser) -> None:
    parser.add_argument("host", nargs="?", default="", metavar="HOST", help="default: this machine")


def list_repos(args: Namespace, client: Client) -> None:
    """List the Git repositories, and the commit that each one has last deployed."""
    document = client.request(parse_host(args.host), "GET", "/repositories").data
    if args.json:
        print_json(document)
        return
    rows = []
    for repo in document["Repositories"]:
        container = repo["Container"] or repo["Id"]
        cells = (repo["Id"], repo["Branch"], repo["Builder"], container, repo["Commit"][:12])
        rows.append([cell or "-" for cell in cells])
    print(format_table([("NAME", "BRANCH", "BUILDER", "CONTAINER", "DEPLOYED"), *rows]))
