"""The options with which `./strake --remote` replaces the step driver (see `tools.remote`)."""

from __future__ import annotations

from pants.option.option_types import DictOption, StrListOption
from pants.option.subsystem import Subsystem


class RemoteSteps(Subsystem):
    options_scope = "remote-steps"
    help = "Run build steps on another host. `./strake --remote` sets these options."

    command = StrListOption(
        help="The program that runs in place of the step driver. It gets the driver's arguments "
        "and the step's outputs. It is part of the cache key, so a local build never uses a "
        "result of this program.",
    )
    env = DictOption[str](help="The environment of that program.")
