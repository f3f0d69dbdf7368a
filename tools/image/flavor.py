"""Lets one build step serve all flavors."""

from __future__ import annotations

from dataclasses import replace

from services.lib import flavors
from tools.sandbox.guest import Step


def of(step: Step) -> str:
    """Return the flavor that a step builds, which is its parameter `flavor`."""
    return str(step.params.get("flavor", flavors.DEFAULT))


def with_plain_inputs(step: Step) -> Step:
    """Remove the flavor from the names of a step's inputs, so that `metal-slot` becomes `slot`."""
    prefix = f"{of(step)}-"
    inputs = {name.removeprefix(prefix): path for name, path in step.inputs.items()}
    return replace(step, inputs=inputs)
