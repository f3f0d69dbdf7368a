"""`./strake man-pages`: generate man pages from the `--help` texts."""

__lazy_modules__ = ["cli.app"]

import re
from collections.abc import Iterator
from pathlib import Path

import click

from cli.app import strake
from cli.command_table import COMMANDS
from cli.paths import CallerPath
from services.lib.files import write


@click.command()
@click.option(
    "--directory",
    type=CallerPath(file_okay=False),
    help="The man directory to write to.  [default: ~/.local/share/man]",
)
def man_pages(directory: Path | None) -> None:
    """Generate man pages for these commands.

    \b
    ./strake man-pages
    man strake-cut
    """
    man1 = (directory or Path.home() / ".local/share/man") / "man1"
    man1.mkdir(parents=True, exist_ok=True)
    by_name = dict(pages(strake, "strake"))
    for name, text in by_name.items():
        write(man1 / f"{name}.1", text.encode())
    click.echo(f"wrote {len(by_name)} pages to {man1}; start with: man strake")


def pages(
    command: click.Command, name: str, parent: click.Context | None = None
) -> Iterator[tuple[str, str]]:
    """Yield the name and troff source of the pages of a command and all its subcommands."""
    context = click.Context(command, parent, info_name=command.name if parent else name)
    subcommands = _subcommands(command, context)
    yield name, "".join(_page(command, context, name, list(subcommands)))
    for word, subcommand in subcommands.items():
        # Programs under `run` print their own help, so they get no page.
        if subcommand.add_help_option:
            yield from pages(subcommand, f"{name}-{word}", context)


def _subcommands(command: click.Command, context: click.Context) -> dict[str, click.Command]:
    if not isinstance(command, click.Group):
        return {}
    return {
        word: subcommand
        for word in command.list_commands(context)
        if (subcommand := command.get_command(context, word))
    }


def _page(
    command: click.Command, context: click.Context, name: str, subcommands: list[str]
) -> Iterator[str]:
    entry = COMMANDS.get(name[len("strake-") :])
    summary = entry.summary if entry else command.get_short_help_str(limit=99)
    usage = " ".join([context.command_path, *command.collect_usage_pieces(context)])
    yield f".TH {_escape(name.upper())} 1\n.SH NAME\n{_escape(name)} \\- {_escape(summary)}\n"
    yield f".SH SYNOPSIS\n{_escape_lines(usage)}.SH DESCRIPTION\n"
    for paragraph in re.split(r"\n\s*\n", command.help or ""):
        text = _escape_lines(paragraph.strip(" \n\b"))
        # click's \b marker means that the paragraph keeps its line breaks.
        yield f".PP\n.nf\n{text}.fi\n" if "\b" in paragraph else f".PP\n{text}"
    yield ".SH OPTIONS\n"
    records = filter(
        None, (param.get_help_record(context) for param in command.get_params(context))
    )
    # Arguments without a help text appear only in the synopsis.
    yield from (
        f".TP\n.B {_escape(option)}\n{_escape_lines(description)}"
        for option, description in records
        if description
    )
    if subcommands:
        names = ",\n".join(_escape(f"{name}-{word}") + "(1)" for word in subcommands)
        yield f".SH SEE ALSO\n{names}\n"


def _escape(text: str) -> str:
    """Escape the characters that are special in troff."""
    return text.replace("\\", "\\e").replace("-", "\\-")


def _escape_lines(text: str) -> str:
    """Escape lines of text, so that troff does not read a leading `.` or `'` as a request."""
    lines = (_escape(line.strip()) for line in text.splitlines())
    return "".join(f"\\&{line}\n" if line[:1] in (".", "'") else f"{line}\n" for line in lines)
