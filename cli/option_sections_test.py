import re

import click

from cli.commands.releases.cut import cut


def test_the_help_of_cut_lists_each_option_once_under_a_heading():
    text = cut.get_help(click.Context(cut))
    options = [param.opts[0] for param in cut.params if isinstance(param, click.Option)]
    # click keeps the spelling of --help from the first call, which another test may have made.
    listed = re.findall(r"(?m)^  (?:-h, )?(--[\w-]+)", text)
    assert sorted(listed) == sorted([*options, "--help"])
    waivers = text.partition("\nWaivers:\n")[2].partition("\n\n")[0]
    assert "--why TEXT" in waivers
    assert "--rollout" not in waivers
