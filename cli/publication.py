"""What every command does after it has changed a repository."""

from __future__ import annotations

from collections.abc import Mapping

from cli.hints import with_caller_options
from cli.progress.builds import log
from release.repository import Repository, public, settings
from services.lib.errors import StrakeError
from services.lib.text.plural import counted
from services.lib.text.sizes import megabytes


def finish_publication(repository: Repository, options: Mapping[str, object]) -> None:
    """Report the rules' notes and what was pruned, and check the change through the public URL.

    Raises:
        StrakeError: the change is published, but machines do not get it.
    """
    for note in dict.fromkeys(repository.notes):
        log(note)
    if repository.written is None:
        return
    for each in repository.pruned:
        log(
            f"retention: {each.version} in {each.channel} loses {counted(len(each.files), 'file')}"
            f", {megabytes(each.size)}; a refresh removes them after the grace period"
        )
    try:
        if url := settings.load(repository.store).public_url:
            count = public.check(repository.store, url, repository.written, log)
            log(f"checked {counted(count, 'file')} through {url}")
        elif repository.store.is_bucket:
            command = with_caller_options("./strake repository configure", options)
            log(f"warning: not checked as machines see it; set the URL: {command} --public-url URL")
    except StrakeError as error:
        error.message = f"the change is published, but {error.message}"
        error.command = with_caller_options(error.command, options)
        raise
