"""Lets one build step serve all flavors and architectures."""

from __future__ import annotations

from dataclasses import replace

from services.lib.release import architectures, flavors, variants
from services.lib.release.architectures import Architecture
from services.lib.release.variants import Variant
from tools.sandbox.guest import Step


def of(step: Step) -> str:
    """Return the flavor that a step builds, which is its parameter `flavor`."""
    return str(step.params.get("flavor", flavors.LEAN))


def architecture(step: Step) -> Architecture:
    """Return the architecture that a step builds for, which is its parameter `architecture`."""
    return architectures.named(step.params.get("architecture", architectures.DEFAULT.name))


def variant(step: Step) -> Variant:
    """Return the variant that a step builds."""
    return variants.of(architecture(step), of(step))


def with_plain_inputs(step: Step) -> Step:
    """Remove the variant from the names of a step's inputs, so that `metal-slot` becomes `slot`."""
    prefix = f"{variant(step)}-"
    inputs = {name.removeprefix(prefix): path for name, path in step.inputs.items()}
    return replace(step, inputs=inputs)
