"""A click command whose help lists its options under several headings."""

from collections.abc import Mapping, Sequence
from typing import Any

import click

_OTHERS = "Options"


class SectionedCommand(click.Command):
    """A command with too many options for one list.

    Attributes:
        sections: each heading, and the flags below it. Any other option is listed first.
    """

    def __init__(self, *args: Any, sections: Mapping[str, Sequence[str]], **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.sections = sections

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write a list of options for each heading."""
        by_flag = {
            option.opts[0]: record
            for option in self.get_params(ctx)
            if isinstance(option, click.Option) and (record := option.get_help_record(ctx))
        }
        # Each section takes its options out of `by_flag`, which leaves the others.
        listed = {
            heading: [by_flag.pop(flag) for flag in flags]
            for heading, flags in self.sections.items()
        }
        for heading, records in {_OTHERS: list(by_flag.values()), **listed}.items():
            if records:
                with formatter.section(heading):
                    formatter.write_dl(records)
