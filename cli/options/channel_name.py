"""The names of channels on the command line.

`BRANCHES` are the built-in channels: alpha, beta and stable. A channel of a brand's own, such as
lts2027, is a *line*. `LINE_NAME` matches the names that a line can have.
"""

from contextlib import suppress
from typing import TYPE_CHECKING, Any

import click
from click.shell_completion import CompletionItem

from release.contents.artifacts import BRANDS
from services.lib.errors import StrakeError
from services.lib.release.version import BRANCHES, LINE_NAME
from tools.brand import DEFAULT_BRAND, Brand, BrandError, load_brand
from tools.workspace import repo_root

if TYPE_CHECKING:
    from release.signing.keys import Keyring


class ChannelName(click.Choice[str]):
    """One of the given built-in channels, or any name that a brand could give to its own.

    The command finds out whether that channel exists, since it may read another brand's repository.
    """

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> str:
        """Return the name. Raises click.BadParameter if no such channel can exist."""
        return str(value) if LINE_NAME.matches(value) else super().convert(value, param, ctx)

    def get_invalid_choice_message(self, value: Any, ctx: click.Context | None) -> str:
        """Return the error for a name that no channel can have."""
        return (
            f"{value!r} is not one of {', '.join(self.choices)}, or a channel of the brand's own, "
            "whose name has only lowercase letters and digits."
        )

    def get_metavar(self, param: click.Parameter, ctx: click.Context) -> str:
        """Return the placeholder for help texts."""
        return "CHANNEL"

    def shell_complete(
        self, ctx: click.Context, param: click.Parameter, incomplete: str
    ) -> list[CompletionItem]:
        """Complete the built-in channels and those of the selected brand."""
        names = list(self.choices)
        with suppress(StrakeError):
            names += load_brand(
                repo_root() / BRANDS / (ctx.params.get("brand") or DEFAULT_BRAND)
            ).lines
        return [CompletionItem(name) for name in names if name.startswith(incomplete)]


def refuse_channel_as_version(
    context: click.Context, parameter: click.Parameter, value: str | None
) -> str | None:
    """Check the argument VERSION, so that its absence is not blamed on the last argument."""
    if value in BRANCHES and not context.resilient_parsing:
        raise click.UsageError(f"missing argument 'VERSION' before the channel {value}", context)
    return value


def require_channel(name: str, brand: Brand, keyring: Keyring) -> None:
    """Check that both the brand and its keyring have a channel.

    Raises:
        click.UsageError: neither has it.
        BrandError: only one has it.
    """
    if name in BRANCHES:
        return
    if name not in (*brand.lines, *keyring.lines):
        known = ", ".join(dict.fromkeys((*brand.channels, *keyring.lines)))
        raise click.UsageError(f"there is no channel {name}; the channels are: {known}")
    require_defined(name, brand)
    if name not in keyring.lines:
        raise BrandError(
            f"the channel {name} has no key", "add one", command=f"./strake keys add-channel {name}"
        )


def require_defined(name: str, brand: Brand) -> None:
    """Raise BrandError unless brand.toml defines a channel."""
    if name not in brand.channels:
        raise BrandError(
            f"{brand.directory / 'brand.toml'} does not define the channel {name}",
            f'add a table [channels.{name}] with url = "{brand.channels[BRANCHES[-1]]}"',
        )
