"""Build a `container_image` target.

    python3 -m tools.containerfile.step --store DIR --spec step.json

Outputs: image.tar, an OCI archive, and image.json with its name, ID, digest and pinned bases. For a
Containerfile that extends the system, layer.tar takes the place of image.tar.
"""

from __future__ import annotations

import json
import tempfile
from pathlib import Path

from services.lib.files import remove_tree
from tools.containerfile import plan, system
from tools.containerfile.build import Build
from tools.containerfile.errors import ContainerfileError, located
from tools.containerfile.spec import Log, Spec, main
from tools.image.tree import layers, oci


def build(spec: Spec, store: Path, log: Log) -> None:
    """Write the outputs. Raises StrakeError."""
    stages = spec.plan()
    out = Path(spec.out)
    index = stages.find(spec.stage, len(stages.stages)) if spec.stage else len(stages.stages) - 1
    if index is None:
        raise ContainerfileError(f"{spec.shown} has no stage {spec.stage}")
    if spec.system:
        _check_system(stages, index)
    out.mkdir(exist_ok=True)
    (store / "work").mkdir(parents=True, exist_ok=True)
    scratch = Path(tempfile.mkdtemp(prefix="step-", dir=store / "work"))
    try:
        builder = Build(spec, stages, store, scratch, log)
        stage = builder.stage(index)
        facts: dict[str, object] = {"bases": sorted(builder.bases)}
        if spec.system:
            members = system.changes(builder.outside(system.NAME).tree, stage, log)
            facts["digest"] = f"sha256:{layers.write(members, out / 'layer.tar').sha256}"
        else:
            image = stage.image()
            if not image.layers:
                raise ContainerfileError(f"{spec.shown} gives an image without any file")
            oci.write_archive(oci.layout(image, spec.tag), out / "image.tar")
            facts |= {"tag": spec.tag, "id": image.id, "digest": image.digest}
        (out / "image.json").write_text(json.dumps(facts, indent=1, sort_keys=True) + "\n")
        log(f"built {facts['digest']}")
    finally:
        remove_tree(scratch)


def _check_system(stages: plan.ContainerfilePlan, index: int) -> None:
    """Check the stages that become part of the system, before any of them is built."""
    planned = stages.stages[index]
    for instruction in planned.instructions:
        with located(instruction.where):
            system.check_instruction(instruction)
    if (earlier := stages.find(planned.base, index)) is not None:
        _check_system(stages, earlier)
    elif planned.base.partition(":")[0] != system.NAME:
        raise ContainerfileError(
            f"{planned.where}: the last stage must start FROM {system.NAME}, because it becomes"
            " the root file system",
            "to ship an application's image, put its Containerfile in images/NAME, and add"
            " [[container_image]] to brand.toml",
        )


if __name__ == "__main__":
    main(build)
