import click

from cli.commands.releases.cut import cut


def test_the_help_of_cut_lists_each_option_once_under_a_heading():
    text = cut.get_help(click.Context(cut))
    options = [param.opts[0] for param in cut.params if isinstance(param, click.Option)]
    listed = [line.split()[0].rstrip(",") for line in text.splitlines() if line.startswith("  --")]
    assert sorted(listed) == sorted([*options, "--help"])
    waivers = text.partition("\nWaivers:\n")[2].partition("\n\n")[0]
    assert "--why TEXT" in waivers
    assert "--rollout" not in waivers
