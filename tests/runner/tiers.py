"""Decide which tests a run of `./pants test` has, and what it says about that at its start.

tests/checks.toml lists the *checks*, which are the tests that are more than unit tests. A check's
*tier* says when it runs: before a merge, or before a release. What a run has depends on what its
arguments name:

    the whole tree   the change tier: the unit tests, without those that are marked `costly`
    a directory      its unit tests, and its checks of the merge tier that compile no kernel
    a file           all its tests, whatever their tier

With `--tier`, the whole tree and directories have exactly that tier.

A *lab* is one or more Strake systems that a test boots, in namespaces if the host allows it, and
otherwise in virtual machines.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import takewhile

from release.workflows.qualify.table import SOURCE_TIERS, Check, Tier
from services.lib.errors import StrakeError
from tests.runner.specs import Specs
from tools.lab.mode import Choice, Mode

WITHOUT_DISK_IMAGE = "--tag=-disk-image"
"""The option of Pants that leaves out the labs that need a virtual machine on this host."""

_EMULATION_FACTOR = 8
"""How much longer a lab takes in emulated machines than in namespaces."""
_SMALL_HOST_CPUS = 2
_KERNEL_CPU_MINUTES = 60


@dataclass(frozen=True, slots=True)
class Selection:
    """The tests of a run. Each check has only those of its files that the arguments reach.

    Attributes:
        tier: the tier of the unit tests, or None if all run without a budget.
        unsupported: the checks that would run if the host allowed namespaces.
    """

    tier: Tier | None
    checks: tuple[Check, ...]
    left_out: tuple[Check, ...]
    unsupported: tuple[Check, ...] = ()

    def needs(self, *needs: str) -> list[Check]:
        """Return the checks that run, and have one of these needs."""
        return [check for check in self.checks if set(needs) & set(check.needs)]

    def on_host(self, lab: Mode) -> Selection:
        """Return the selection without the checks that this kind of lab cannot run."""
        if lab is not Mode.MACHINES:
            return self
        unsupported = tuple(self.needs("namespaces"))
        checks = tuple(check for check in self.checks if check not in unsupported)
        return replace(self, checks=checks, unsupported=unsupported)


def own_words(arguments: Sequence[str]) -> list[str]:
    """Return the arguments for Pants itself. Those after `--` are for pytest."""
    return list(takewhile(lambda word: word != "--", arguments))


def without_tier(arguments: Sequence[str]) -> tuple[list[str], Tier | None]:
    """Take `--tier` out of the arguments for Pants. Raises StrakeError for an unknown tier."""
    own = own_words(arguments)
    kept = []
    name = None
    words = iter(own)
    for word in words:
        if word == "--tier":
            name = next(words, "")
        elif word.startswith("--tier="):
            name = word.partition("=")[2]
        else:
            kept.append(word)
    if name is not None and name not in SOURCE_TIERS:
        raise StrakeError(
            f"--tier takes {' or '.join(SOURCE_TIERS)}, not {name!r}",
            "for the later tiers, run",
            command="./strake qualify --channel beta",
        )
    return [*kept, *arguments[len(own) :]], Tier(name) if name else None


def select(
    table: Sequence[Check], specs: Specs, arguments: Sequence[str], asked: Tier | None
) -> Selection:
    """Return the tests of a run with these arguments, and the tier that `--tier` has asked for."""
    # A tag is chosen by --tag=slow or --tag=+slow, but not by --tag=-slow.
    has_tag = re.search(r"(^| )--(filter-)?tag[= ]\W*(?<!-)\w", " ".join(own_words(arguments)))
    components = replace(specs, trees=tuple(tree for tree in specs.trees if tree != "."))

    def runs(check: Check, file: str) -> bool:
        if has_tag or specs.names(file):
            return True
        if check.tier is not Tier.MERGE:
            return False
        if asked:
            return asked is Tier.MERGE
        return components.contains(file) and not check.own_kernel

    checks = []
    left_out = []
    for check in table:
        files = [file for file in check.tests if specs.contains(file) or specs.names(file)]
        if chosen := tuple(file for file in files if runs(check, file)):
            checks.append(replace(check, tests=chosen))
        if others := tuple(file for file in files if not runs(check, file)):
            left_out.append(replace(check, tests=others))
    tier = asked
    if specs.is_only_the_whole_tree and not (asked or has_tag):
        tier = Tier.CHANGE
    if any(check.tier not in SOURCE_TIERS for check in checks):
        tier = None  # The tests of later tiers may be costly without saying so.
    return Selection(tier, tuple(checks), tuple(left_out))


def exclusion(checks: Sequence[Check]) -> list[str]:
    """Return the options of Pants that leave out the test files of these checks."""
    return [f"--filter-address-regex=-{_addresses(checks)}"] if checks else []


def _addresses(checks: Sequence[Check]) -> str:
    return "^(" + "|".join(re.escape(file) for check in checks for file in check.tests) + ")"


def parts(selection: Selection, cpus: int, *, kvm: bool) -> list[list[str]]:
    """Split a run of the whole tree into one or two runs of Pants, and return the options of each.

    An emulated machine needs up to twice the CPU time on a core that it shares, and Pants starts
    tests in no fixed order. So on a small host without KVM, the tests that boot a machine get a
    second run, after the rest.
    """
    others = [*selection.left_out, *selection.unsupported]
    machines = selection.needs("vm")
    if kvm or cpus > _SMALL_HOST_CPUS or not machines:
        return [exclusion(others)]
    return [exclusion([*others, *machines]), [f"--filter-address-regex=+{_addresses(machines)}"]]


def is_unfiltered(arguments: Sequence[str]) -> bool:
    """Return whether a run has all the checks of its selection.

    It may have fewer with an option such as `--tag=-e2e`, or with a target such as `docs:tests`,
    whose files only Pants knows. The option with which `./strake presubmit` leaves out disk images
    keeps the labs.
    """
    words = own_words(arguments)
    options = {word for word in words if word.startswith("-")}
    has_target = any(re.search(r":[^:]+$", word) for word in words)
    return options <= {"--force", WITHOUT_DISK_IMAGE} and not has_target


def announcement(selection: Selection, cpus: int) -> list[str]:
    """Return the lines that say what a run builds, and what it leaves out."""
    if selection.tier is Tier.CHANGE and not selection.checks:
        return [
            "This is the change tier: the unit tests, without the costly ones."
            " To run all tests of a directory, name it. CI runs `./pants test --tier=merge ::`."
        ]
    lines = []
    if selection.needs("lab", "namespaces"):
        lines.append("The labs need the root file system, which is built unless it is cached.")
    if selection.needs("vm"):
        lines.append("The machines need a disk image, which is built unless it is cached.")
    if any(check.own_kernel for check in selection.checks):
        minutes = round(_KERNEL_CPU_MINUTES / cpus)
        lines.append(f"A first build of the lean flavor's kernel takes about {minutes} minutes.")
    if merge := [check.name for check in selection.left_out if check.tier is Tier.MERGE]:
        lines.append(f"Left to `./pants test --tier=merge`: {', '.join(merge)}")
    if any(check.tier not in SOURCE_TIERS for check in selection.left_out):
        lines.append("The checks of releases are left to `./strake qualify`.")
    return lines


def warning(selection: Selection, lab: Choice) -> list[str]:
    """Return the lines to print before a run whose labs are slow."""
    minutes = sum(check.cpu_minutes for check in selection.needs("lab")) * _EMULATION_FACTOR
    if lab.mode is not Mode.MACHINES or not minutes:
        return []
    return [
        f"warning: labs run in virtual machines, because {lab.reason}."
        f" Without KVM, that adds about {minutes} minutes.",
        f"hint: {lab.hint}",
        "docs/contribute/tests.md lists all that labs need without root.",
    ]


def remark(selection: Selection) -> str:
    """Return what the verdict adds about the checks that this host cannot run, if there are any."""
    names = ", ".join(check.name for check in selection.unsupported)
    return f"NOT RUN, because this host does not allow namespaces: {names}" if names else ""
