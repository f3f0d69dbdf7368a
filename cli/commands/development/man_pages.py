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
    found = dict(pages(strake, "strake"))
    for name, text in found.items():
        write(man1 / f"{name}.1", text.encode())
    click.echo(f"wrote {len(found)} pages to {man1}; start with: man strake")


def pages(
    command: click.Command, name: str, parent: click.Context | None = None
) -> Iterator[tuple[str, str]]:
    """Yield the name and troff source of the pages of a command and all its subcommands."""
    context = click.Context(command, parent, info_name=command.name if parent else name)
    subcommands = [
        (each, found)
        for each in (command.list_commands(context) if isinstance(command, click.Group) else ())
        if (found := command.get_command(context, each))  # type: ignore[attr-defined]
    ]
    yield name, "".join(_page(command, context, name, [each for each, _ in subcommands]))
    for each, found in subcommands:
        # Programs under `run` print their own help, so they get no page.
        if found.add_help_option:
            yield from pages(found, f"{name}-{each}", context)


def _page(
    command: click.Command, context: click.Context, name: str, subcommands: list[str]
) -> Iterator[str]:
    summary = COMMANDS[name[7:]].summary if name[7:] in COMMANDS else command.get_short_help_str(99)
    usage = " ".join([context.command_path, *command.collect_usage_pieces(context)])
    yield f".TH {_escape(name.upper())} 1\n.SH NAME\n{_escape(name)} \\- {_escape(summary)}\n"
    yield f".SH SYNOPSIS\n{_escape_lines(usage)}.SH DESCRIPTION\n"
    for paragraph in re.split(r"\n\s*\n", command.help or ""):
        text = _escape_lines(paragraph.strip(" \n\b"))
        # click's \b marker means that the paragraph keeps its line breaks.
        yield f".PP\n.nf\n{text}.fi\n" if "\b" in paragraph else f".PP\n{text}"
    yield ".SH OPTIONS\n"
    records = filter(None, (each.get_help_record(context) for each in command.get_params(context)))
    # Arguments without a help text appear only in the synopsis.
    yield from (
        f".TP\n.B {_escape(option)}\n{_escape_lines(description)}"
        for option, description in records
        if description
    )
    if subcommands:
        names = ",\n".join(f"{_escape(f'{name}-{each}')}(1)" for each in subcommands)
        yield f".SH SEE ALSO\n{names}\n"


def _escape(text: str) -> str:
    """Escape the characters that are special in troff."""
    return text.replace("\\", "\\e").replace("-", "\\-")


def _escape_lines(text: str) -> str:
    """Escape lines of text, so that troff does not read a leading `.` or `'` as a request."""
    lines = (_escape(line.strip()) for line in text.splitlines())
    return "".join(f"\\&{line}\n" if line[:1] in (".", "'") else f"{line}\n" for line in lines)
