"""Compare the checks that a checkout defines with those that a release repository requires.

The checkout in which `./strake qualify` or a cut runs may define a gate's checks differently, for
example if someone has edited a check's script since the rules were published. A result of the
edited check must not count for the published one.

A `Job` is a check to run. It is *own* if the brand defines it, rather than tests/checks.toml. It is
*foreign* if this checkout lacks the published definition, and then it cannot run here.
"""

import hashlib
from collections.abc import Iterable, Sequence
from dataclasses import replace
from pathlib import Path

from release.assurance.audit import settings as audit_settings
from release.rules.gates import GateRules
from release.rules.policy import EXEMPT, QualificationPolicy
from release.signing.keys import Keyring
from release.source_tree.git import WorkTree
from release.workflows.qualify import plan
from release.workflows.qualify.errors import QualifyError
from release.workflows.qualify.plan import Job
from release.workflows.qualify.table import Check, Tier
from services.lib import files
from tools.brand import Brand

AUDIT = "audit"


def checkout_gates(keyring: Keyring, brand: Brand) -> dict[str, GateRules]:
    """Return the rules that a checkout has for each channel with a gate. Raises StrakeError."""
    gates = {}
    for name in (name for name in keyring.channels if name not in EXEMPT):
        gate = GateRules(support_end=brand.support_end(name) if name in brand.lines else None)
        if policy := keyring.qualification:
            jobs = (_with_inputs(job, brand) for job in plan.required(policy, name))
            rules = policy.rules(name)
            checks = tuple(job.requirement for job in jobs)
            gate = GateRules(policy.checks, checks, rules.days, rules.rebuilders, gate.support_end)
        gates[name] = gate
    return gates


def jobs_for(
    names: Iterable[str], policy: QualificationPolicy, brand: Brand, gate: GateRules
) -> tuple[Job, ...]:
    """Return a job for each name, marked as foreign if it differs from the check in `gate`.

    Raises:
        QualifyError: neither this checkout nor the gate has a check of that name.
    """
    jobs = []
    for name in dict.fromkeys(names):
        required = gate.check(name)
        try:
            job = _with_inputs(plan.named(policy, [name])[0], brand)
        except QualifyError:
            if required is None:
                raise
            job = Job(Check(name, Tier.BETA, "A check of the published rules."), is_foreign=True)
        if required and not required.is_same_check(job.requirement):
            job = replace(job, is_foreign=True)
        jobs.append(replace(job, published=required))
    return tuple(jobs)


def require_committed(root: Path, brand: Brand, jobs: Sequence[Job]) -> None:
    """Raise QualifyError if an uncommitted change could affect what a check does.

    A signed result names the commit of its check, so the check must be the one in that commit. A
    committed file may not be changed, unless it is Markdown or in the brand's `trust` directory. A
    new file is allowed, unless it is a program of one of the jobs, or the audit's settings.
    """
    tree = WorkTree(root)
    brand_dir = brand.directory
    if not tree.resolve("HEAD"):
        return
    check_inputs = {
        brand_dir / name for job in jobs if job.own for name in job.own.programs(brand_dir)
    }
    check_inputs.add(brand_dir / audit_settings.FILE)
    for name in tree.uncommitted():
        path = root / name
        is_harmless = name.endswith(".md") or path.is_relative_to(brand_dir / "trust")
        if path in check_inputs or (not is_harmless and tree.has_path("HEAD", Path(name))):
            raise QualifyError(
                f"{name} has uncommitted changes, which could change what a check does",
                "commit or undo them; a signed result names the commit of its check",
            )


def _with_inputs(job: Job, brand: Brand) -> Job:
    """Add the digest of the brand's programs or settings that decide what the check does."""
    brand_dir = brand.directory
    parts = []
    if job.own:
        parts = [files.sha256(brand_dir / name) for name in job.own.programs(brand_dir)]
    elif job.name == AUDIT:
        threshold = audit_settings.load(brand_dir).threshold
        parts = [threshold.fail_on, threshold.severity]
    if not parts:
        return job
    return replace(job, inputs=hashlib.sha256(" ".join(parts).encode()).hexdigest())
