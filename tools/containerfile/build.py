"""The build of a Containerfile's stages. A stage is built when another one needs it."""

from __future__ import annotations

import itertools
from dataclasses import replace
from pathlib import Path

from services.lib.oci import ignore
from services.lib.text import textfile
from tools.containerfile import copy, plan, references, run, settings, system
from tools.containerfile.errors import ContainerfileError, located
from tools.containerfile.spec import Log, Spec
from tools.containerfile.stage import Stage, image_of
from tools.containerfile.syntax import Instruction
from tools.image.tree import layers, oci
from tools.image.tree.layers import Tree
from tools.image.tree.nodes import Blob, add_node, from_directory

_IGNORE_FILES = (".containerignore", ".dockerignore")


class _StageFailed(Exception):
    """Carries the error of one stage past the instruction of another, which only needed it."""

    def __init__(self, error: ContainerfileError) -> None:
        self.error = error


class Build:
    """One build. `store` is where `pull` has put the base images.

    Attributes:
        bases: the pinned images that the build has used.
    """

    def __init__(
        self, spec: Spec, stages: plan.ContainerfilePlan, store: Path, scratch: Path, log: Log
    ) -> None:
        self.bases: set[str] = set()
        self._plan = stages
        self._given = spec.build_args
        self._inputs = {name: Path(path) for name, path in spec.inputs.items()}
        self._executables = frozenset(map(Path, spec.executables))
        self._store = store
        self._scratch = scratch
        self._log = log
        self._context = _context(Path(spec.context), self._executables)
        self._runner = run.Runner(scratch, log)
        self._built: dict[int, Stage] = {}
        self._outside: dict[str, Stage] = {}
        self._layer_numbers = itertools.count()

    def stage(self, index: int) -> Stage:
        """Build a stage, and those that it needs. Raises ContainerfileError."""
        try:
            return self._stage(index)
        except _StageFailed as failure:
            raise failure.error from None

    def outside(self, name: str) -> Stage:
        """Return an image that is not a stage of this build. Raises StrakeError."""
        if name not in self._outside:
            self._outside[name] = Stage(self._image(name), is_system=name == system.NAME)
        return self._outside[name]

    def _stage(self, index: int) -> Stage:
        if index not in self._built:
            planned = self._plan.stages[index]
            try:
                with located(planned.where):
                    stage = self._named(planned.base, index).child()
                for instruction in planned.instructions:
                    with located(instruction.where):
                        self._perform(stage, instruction, index)
            except ContainerfileError as error:
                raise _StageFailed(error) from error
            self._built[index] = stage
        return self._built[index]

    def _named(self, name: str, index: int) -> Stage:
        """Return the stage before `index` that has this name, or else the image of that name."""
        earlier = self._plan.find(name, index)
        return self.outside(name) if earlier is None else self._stage(earlier)

    def _image(self, name: str) -> oci.Image:
        if name == "scratch":
            return image_of()
        if name == system.NAME:
            trees = [path for folder in self._inputs.values() for path in folder.glob("root.tar")]
            if len(trees) != 1:
                raise ContainerfileError(
                    f"{name} needs one root tree among the target's dependencies",
                    'add dependencies=["os/rootfs:tree"] to container_image()',
                )
            return image_of(Blob.of_file(trees[0]))
        if name.startswith(f"{system.NAME}:"):
            raise ContainerfileError(
                f"{name}: the version of the base is set in strake.toml, and not by a tag",
                f"write FROM {system.NAME}",
            )
        if name in self._inputs:
            archives = sorted(self._inputs[name].glob("*.tar"))
            if len(archives) != 1:
                raise ContainerfileError(f"the dependency {name} is not a container image")
            return oci.read_archive(archives[0], self._scratch)
        pinned = references.pinned(name)
        if not pinned.archive(self._store).exists():
            raise ContainerfileError(
                f"{pinned} has not been downloaded",
                "write the digest in the Containerfile itself, or in build_args",
            )
        self.bases.add(str(pinned))
        return oci.read_archive(pinned.archive(self._store), self._scratch)

    def _files(self, name: str, index: int) -> Tree:
        """Return the files that `--from=NAME` refers to."""
        if not name:
            return self._context
        is_stage = self._plan.find(name, index) is not None
        folder = None if is_stage else self._inputs.get(name)
        if folder and not (folder / "image.tar").exists():  # A dependency that is no image.
            return _context(folder, self._executables)
        return self._named(name, index).tree

    def _perform(self, stage: Stage, instruction: Instruction, index: int) -> None:
        self._log(f"{instruction.where}: {instruction}")
        tree = None
        if instruction.name == "ARG":
            # `ARG NAME` without a default takes the value from before the first FROM.
            inherited = {
                name: value
                for name, value in self._plan.arguments.items()
                if name in instruction.text.split()
            }
            given = {**inherited, **self._given}
            stage.arguments |= plan.declared(instruction, stage.variables, given)
            return
        if instruction.name in ("ADD", "COPY"):
            source = self._files(stage.expand(instruction.flag("from")), index)
            tree = copy.copy(stage, instruction, source, self._scratch)
        elif instruction.name == "RUN":
            if stage.is_system:
                system.check_command(run.script_of(instruction))
            mounts = run.mounts(stage, instruction, lambda name: self._files(name, index))
            tree = self._runner.run(stage, instruction, mounts)
        elif instruction.name == "WORKDIR":
            tree = copy.workdir(stage, instruction)
        else:
            settings.INSTRUCTIONS[instruction.name](stage, instruction)
        path = self._scratch / f"layer-{next(self._layer_numbers)}.tar"
        has_layer = tree is not None and stage.commit(tree, instruction.where, path)
        stage.record(str(instruction), has_layer=has_layer)


def _context(root: Path, executables: frozenset[Path]) -> Tree:
    """Return the files of a directory, without those that its ignore file names."""
    listing = next((root / name for name in _IGNORE_FILES if (root / name).is_file()), None)
    is_ignored = ignore.Matcher.from_file(textfile.read(listing) if listing else "").selects
    tree = layers.empty()
    for node in from_directory(root, ""):
        if not is_ignored(node.path):
            is_plain = node.blob is not None and root / node.path not in executables
            add_node(tree, replace(node, mode=0o644 if is_plain else 0o755))
    return tree
