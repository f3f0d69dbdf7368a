"""The stages of a Containerfile, and the arguments that are declared before the first of them."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from tools.containerfile import words
from tools.containerfile.errors import ContainerfileError, located
from tools.containerfile.syntax import Instruction

_PLATFORM = {
    f"{side}{name}": value
    for side in ("BUILD", "TARGET")
    for name, value in (("PLATFORM", "linux/amd64"), ("OS", "linux"), ("ARCH", "amd64"))
}


@dataclass(frozen=True, slots=True)
class StagePlan:
    """A FROM instruction and those that follow it. `name` is in lowercase, and may be empty."""

    where: str
    base: str
    name: str
    instructions: list[Instruction] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class ContainerfilePlan:
    """The stages, and the global `arguments`: the platform's, and those before the first FROM."""

    stages: Sequence[StagePlan]
    arguments: Mapping[str, str]

    def find(self, name: str, before: int) -> int | None:
        """Return the index of an earlier stage, by its name or number."""
        for index, stage in enumerate(self.stages[:before]):
            if name and name.lower() in (str(index), stage.name):
                return index
        return None


def declared(
    instruction: Instruction, variables: Mapping[str, str], given: Mapping[str, str]
) -> dict[str, str]:
    """Return the variables that an ARG sets. A value in `given` overrides the default."""
    values = {}
    for word in words.split(instruction.text):
        name, has_default, default = word.partition("=")
        if name in given:
            values[name] = given[name]
        elif has_default:
            values[name] = words.expand(default, {**variables, **values})
    return values


def plan(
    instructions: Sequence[Instruction], given: Mapping[str, str], name: str
) -> ContainerfilePlan:
    """Group the instructions of the Containerfile `name`. Raises ContainerfileError."""
    stages: list[StagePlan] = []
    arguments = dict(_PLATFORM)
    for instruction in instructions:
        with located(instruction.where):
            if instruction.name == "FROM":
                stages.append(_stage(instruction, arguments, stages))
            elif stages:
                stages[-1].instructions.append(instruction)
            elif instruction.name == "ARG":
                arguments |= declared(instruction, arguments, given)
            else:
                raise ContainerfileError(f"{instruction.name} comes before the first FROM")
    if not stages:
        raise ContainerfileError(f"{name} has no FROM instruction")
    texts = (line.text for line in instructions if line.name == "ARG")
    known = {word.partition("=")[0] for text in texts for word in words.split(text)}
    if unknown := sorted(given.keys() - known):
        raise ContainerfileError(f"{name} has no ARG {unknown[0]}", "remove it from build_args")
    return ContainerfilePlan(stages, arguments)


def _stage(
    instruction: Instruction, arguments: Mapping[str, str], earlier: Sequence[StagePlan]
) -> StagePlan:
    base, *rest = (words.expand(word, arguments) for word in words.split(instruction.text))
    is_named = len(rest) == 2 and rest[0].upper() == "AS"
    if not base or (rest and not is_named):
        raise ContainerfileError("expected FROM IMAGE, or FROM IMAGE AS NAME")
    if words.expand(instruction.flag("platform"), arguments) not in ("", "linux/amd64"):
        raise ContainerfileError("the only supported platform is linux/amd64")
    name = rest[1].lower() if rest else ""
    if name and any(stage.name == name for stage in earlier):
        raise ContainerfileError(f"two stages are named {name}")
    return StagePlan(instruction.where, base, name)
