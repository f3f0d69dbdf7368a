"""`./strake clean`: free disk space in the cache and in `dist/`."""

import json
from contextlib import nullcontext

import click

from cli.progress.builds import spinner
from services.lib.text.sizes import format_size
from tools.buildsystem import cleanup
from tools.workspace import cache_dir, repo_root


@click.command()
@click.option("--all", "everything", is_flag=True, help="Also delete kernels and downloads.")
@click.option("--dry-run", is_flag=True, help="Delete nothing; show what would be deleted.")
@click.option("--json", "as_json", is_flag=True, help="Print the result as JSON.")
def clean(everything: bool, dry_run: bool, as_json: bool) -> None:
    """Delete build results from dist/ and from the cache, which all your clones share.

    Compiled kernels and downloaded packages stay, unless you pass --all. Release repositories,
    keys, qualification results and the disks of virtual machines always stay.

    The command refuses to run while a build, a test or a virtual machine uses the cache.
    """
    root = repo_root()
    cache = cache_dir()
    sizes = {}
    with nullcontext() if dry_run else cleanup.unused(cache):
        with spinner("looking for build results"):
            plan = cleanup.plan(root, cache, everything=everything)
        for path in plan.disposable:
            size = cleanup.disk_usage(path)
            sizes[str(path)] = size
            if not as_json:
                click.echo(f"{format_size(size):>8}  {path}")
            if not dry_run:
                cleanup.remove(path)
    for path in plan.protected:
        click.echo(f"kept {path}, which contains a repository or a key", err=True)
    total = sum(sizes.values())
    if as_json:
        click.echo(json.dumps({"dry_run": dry_run, "bytes": total, "paths": sizes}, indent=2))
    else:
        click.echo(f"{'would delete' if dry_run else 'deleted'} {format_size(total)}")
