"""`./strake try`: run end-to-end scenarios in virtual machines or namespaces.

Each scenario has at least one row in the table of checks, tests/checks.toml. The row gives the
scenario's group and its CPU minutes, which `--help` shows.
"""

import click

from cli.commands.testing import try_builds, try_clusters, try_containers, try_machine, try_updates
from release.workflows.qualify import table
from services.lib.cli.table import table_row

_HEADINGS = {"machine": "One machine", "releases": "Builds and releases"}
"""The headings for groups in the table of checks. Any other group goes by its name."""


class ScenarioGroup(click.Group):
    """A group whose help sorts and times the scenarios by the table of checks."""

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write a section for each group of scenarios."""
        sections: dict[str, list[tuple[str, str]]] = {}
        width = max(map(len, self.commands))
        for name, command in self.commands.items():
            check = _usual_check(name)
            label = table_row((name, f"{check.cpu_minutes} min"), (width, 7), right=(1,), gap=1)
            heading = _HEADINGS.get(check.group, check.group.capitalize())
            sections.setdefault(heading, []).append((label, command.get_short_help_str(500)))
        for heading, rows in sections.items():
            with formatter.section(heading):
                formatter.write_dl(rows)


def _usual_check(name: str) -> table.Check:
    """Return the scenario's row in the table of checks. Of several, take the shortest command."""
    rows = (check for check in table.load() if check.command[:2] == ("try", name))
    return min(rows, key=lambda check: len(check.command))


@click.group(
    "try",
    cls=ScenarioGroup,
    commands=[
        try_updates.update,
        try_updates.upgrade,
        try_updates.history,
        try_updates.rollout,
        try_updates.released,
        try_clusters.cluster,
        try_clusters.cluster_update,
        try_clusters.single_writer,
        try_clusters.secure,
        try_clusters.cluster_life,
        try_containers.containers,
        try_containers.application,
        try_containers.isolation,
        try_containers.kubernetes,
        try_containers.container_build,
        try_machine.manuals,
        try_machine.console,
        try_machine.encryption,
        try_machine.secure_boot_life,
        try_machine.metal,
        try_machine.mirror,
        try_machine.arm64,
        try_builds.appliance,
        try_builds.device,
        try_builds.product_images,
        try_builds.push,
        try_builds.modules,
        try_builds.next_debian,
        try_builds.hotfix,
        try_builds.remote,
    ],
)
def try_() -> None:
    """Run an end-to-end scenario and watch it.

    To see the system at work, start with `update`, `cluster 3`, `containers` or `rollout`. The
    others are mostly acceptance tests, which `./strake qualify` runs on a release. The minutes are
    CPU time on a host without KVM, once the image is built.

    `cluster`, `single-writer`, `secure`, `containers` and `manuals` run in namespaces if this host
    permits them, and in virtual machines otherwise or with --vm.

    The exit status is 0 if the scenario passed, 1 if it failed, 77 if this host cannot run it, and
    78 if it does not apply to the release under test. If STRAKE_EVIDENCE names a directory, it gets
    every machine's console, and the journals after a failure.
    """
