"""Run the steps of a seed, and check the rules after each."""

from collections.abc import Callable, Sequence

from services.lib.errors import StrakeError
from tests.clusters.life import disasters, rules, steps
from tests.clusters.life.site import Site
from tests.harness.scenario import ScenarioError
from tools.lab import Backend, ByName, Lab

ACTIONS: dict[str, Callable[[Site], None]] = {
    action.__name__.replace("_", "-"): action
    for action in (
        steps.add_worker,
        steps.add_member,
        steps.add_member_blocked,
        steps.evict_worker,
        steps.evict_member,
        steps.evict_too_many,
        steps.worker_leaves,
        steps.member_leaves,
        steps.promote,
        steps.demote,
        steps.wipe_etcd,
        steps.replace_disk,
        steps.change_address,
        steps.clone_member,
        steps.rotate_ca,
        steps.block_port,
        steps.reboot_without_quorum,
        steps.backup,
        disasters.roll_back,
        disasters.lose_majority,
        disasters.move_all,
        disasters.lose_all,
    )
}


MIXED_STEPS = "add-member", "backup", "evict-member", "lose-all"
"""Steps that a cluster of three can take while the machines of `mixed` run an earlier release."""


def mixed(current: Backend, earlier: Backend) -> Backend:
    """Return the backend with which the third member and the client run an earlier release."""
    return ByName({"m3": earlier, "client": earlier}, current)


def live(
    lab: Lab, seed: int, members: int, names: Sequence[str], log: Callable[[str], object]
) -> None:
    """Start a cluster in an empty lab, and take it through steps. `seed` picks their machines.

    Raises:
        ScenarioError: a rule is broken. It has the command that repeats the steps so far.
    """
    site = Site(lab, members, seed)
    rules.check(site)
    for number, name in enumerate(names, 1):
        log(f"seed {seed}, step {number} of {len(names)}: {name}")
        try:
            ACTIONS[name](site)
            rules.check(site)
        except StrakeError as error:
            options = f"--seed {seed} --members {members} --only {','.join(names[:number])}"
            raise ScenarioError(
                f"seed {seed} has failed at step {number}, {name}: {error.message}",
                f"to repeat it, run the scenario with {options}",
            ) from error
    acknowledged = site.acknowledged()
    lost = len(acknowledged - rules.stored(site.members[0]))
    log(f"seed {seed}: {len(acknowledged)} writes were acknowledged, and restores undid {lost}")
