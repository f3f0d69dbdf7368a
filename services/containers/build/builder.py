"""A build from start to end: fetch, prepare, build, test, tag.

The source either has a Containerfile, or is built on a *builder* image with s2i (source-to-image)
scripts such as `assemble` and `run`. For a builder, a Containerfile is generated.
"""

from __future__ import annotations

import json
import tarfile
from collections.abc import Mapping
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from pathlib import Path

from services.containers import urls
from services.containers.api.errors import Invalid
from services.containers.api.messages import Progress
from services.containers.build import (
    buildkit,
    cache_keys,
    engine,
    history,
    own_store,
    recipes,
    s2i,
    sandbox,
    source,
)
from services.containers.build.spec import Spec, full_tag
from services.containers.build.steps import StepFailed, Steps
from services.containers.host import local_images
from services.lib import files
from services.lib.errors import StrakeError

CONTAINERFILES = ("Containerfile", "Dockerfile")
_TEST_PATH = "/.gear-test"


@dataclass(frozen=True, slots=True)
class _Plan:
    containerfile: Path
    context: Path
    arguments: Mapping[str, str]
    test: s2i.Script | None
    uses_cache: bool
    labels: Mapping[str, str] = field(default_factory=dict)
    builder_id: str = ""
    """The image that a generated Containerfile starts from."""


def build(
    spec: Spec, origin: str, fetch: source.Fetch, progress: Progress, build_id: str
) -> history.Entry:
    """Build an image, and return the build's entry in the history.

    Args:
        origin: where the source comes from, without secrets.
    """
    steps = Steps(progress, spec.timeout_s, sandbox.require_free_space if spec.pusher else None)
    entry = {"Id": build_id, "Tag": full_tag(spec.tag), "Source": origin, "Builder": spec.builder}
    try:
        with history.recorded(entry) as work:
            _build(spec, fetch, steps, work, entry)
    except (StrakeError, OSError) as error:
        steps.log.append(f"error: {error}")
        _call_back(spec, steps, success=False)
        raise
    _call_back(spec, steps, success=True)
    return entry


def _build(spec: Spec, fetch: source.Fetch, steps: Steps, work: Path, entry: history.Entry) -> None:
    (work / "context").mkdir()
    entry["Commit"] = fetch(steps, work / "context/src")
    if pointer := source.lfs_pointer(work / "context/src"):
        steps.say(f"warning: {pointer} is only a pointer, because gear does not support Git LFS")
    plan = _plan(spec, steps, work / "context")
    if spec.verbose:
        for line in plan.containerfile.read_text(errors="replace").splitlines():
            steps.say(f"| {line}")
    labels = {"source-location": entry["Source"], "commit.id": entry["Commit"], **plan.labels}
    labels = {f"{s2i.LABELS}build.{name}": text for name, text in labels.items() if text}
    with _built(spec, plan, steps, work, labels) as image:
        _test(spec, plan, steps, work, image)
        previous = engine.image_id(entry["Tag"])
        engine.tag(image, entry["Tag"])
    entry["Image"] = image
    if spec.remove_previous and previous not in ("", image):
        removed = not engine.has_names(previous) and engine.remove(previous)
        if not removed:
            steps.say(f"The previous image {previous[:12]} stays, because it is still in use")


def _built(
    spec: Spec, plan: _Plan, steps: Steps, work: Path, labels: Mapping[str, str]
) -> AbstractContextManager[str]:
    needs_buildkit = spec.engine == "buildkit"
    if plan.builder_id and needs_buildkit:
        raise Invalid("only a Containerfile can be built with BuildKit", "leave out --engine")
    # BuildKit's daemon has root's network, and one cache for all its clients.
    may_use_buildkit = not (plan.builder_id or spec.pusher) and spec.engine != "podman"
    if may_use_buildkit and (client := buildkit.connect(steps, required=needs_buildkit)):
        return buildkit.built(
            steps,
            client,
            plan.containerfile,
            plan.context,
            work,
            arguments=plan.arguments,
            labels=labels,
            uses_cache=plan.uses_cache,
            target=spec.target,
        )
    return _built_by_podman(spec, plan, steps, work, labels)


def _built_by_podman(
    spec: Spec, plan: _Plan, steps: Steps, work: Path, labels: Mapping[str, str]
) -> AbstractContextManager[str]:
    options = [f"--label={name}={text}" for name, text in labels.items()]
    options += [f"--build-arg={name}={value}" for name, value in plan.arguments.items()]
    options += [f"--target={spec.target}"] if spec.target else []
    uncached = ["--layers=false", "--no-cache"]
    file = plan.containerfile
    if not plan.builder_id:
        file = cache_keys.keyed_copy(file, plan.context, plan.arguments, work / "keyed")
    if own_store.is_needed(spec):
        # That build restarts for each image that it lacks, and needs the cache to continue. So even
        # a clean build from a Containerfile uses the cache, but starts with an empty store.
        options += uncached if plan.builder_id else ["--layers"]
        return own_store.built(spec, steps, file, plan.context, work, options, plan.builder_id)
    options += ["--layers"] if plan.uses_cache else uncached
    return engine.built(steps, file, plan.context, work, options)


def _plan(spec: Spec, steps: Steps, context: Path) -> _Plan:
    code = context / "src"
    containerfile = source.find(
        code, *([spec.containerfile] if spec.containerfile else CONTAINERFILES)
    )
    own_scripts = s2i.scripts_in(code)
    if spec.builder:
        builder = engine.describe(local_images.obtain_image(spec.builder, steps.say).id)
        scripts = _scripts(spec, builder, own_scripts)
        if "assemble" in scripts or not containerfile:
            return _plan_s2i(spec, steps, context, builder, scripts)
        steps.say(
            f"{spec.builder} has no s2i scripts, so the source's {containerfile.name} is used"
        )
        # The image will not be based on the builder, so a path in the builder is of no use.
        own_scripts = {"test": scripts["test"]} if isinstance(scripts.get("test"), bytes) else {}
    if not containerfile:
        raise Invalid(
            "the source has no Containerfile or Dockerfile", "add one, or name a builder image"
        )
    _check_ignore_files(code, containerfile)
    return _Plan(
        containerfile, code, spec.environment, own_scripts.get("test"), uses_cache=not spec.clean
    )


def _check_ignore_files(code: Path, containerfile: Path) -> None:
    """Raise if an ignore file is a symbolic link out of the source. podman would follow it."""
    # `source.find` raises for such a link. The stem may be the Containerfile's, or be empty.
    for name in (containerfile.name, str(containerfile.relative_to(code.resolve())), ""):
        for suffix in (".containerignore", ".dockerignore"):
            source.find(code, name + suffix)


def _scripts(
    spec: Spec, builder: s2i.Builder, own: Mapping[str, s2i.Script]
) -> dict[str, s2i.Script]:
    """Take each script from `--scripts`, else from the source, else from the builder."""
    with engine.mounted(builder.id) as root:
        given = s2i.scripts_at(spec.scripts_url, root) if spec.scripts_url else {}
        if spec.scripts_url and not given:
            raise Invalid(f"{urls.shown(spec.scripts_url)} has none of {', '.join(s2i.SCRIPTS)}")
        scripts = {**own, **given}
        missing = [name for name in s2i.SCRIPTS if name not in scripts]
        try:
            scripts |= s2i.scripts_at(builder.scripts_url, root, missing)
        except StrakeError:
            # The builder's URL may be long dead. That matters only for the required scripts.
            if {"assemble", "run"} & set(missing):
                raise
    if builder.declared_scripts_url and "assemble" not in scripts:
        raise Invalid(f"{spec.builder} has no assemble script at {urls.shown(builder.scripts_url)}")
    return scripts


def _plan_s2i(
    spec: Spec, steps: Steps, context: Path, builder: s2i.Builder, scripts: dict[str, s2i.Script]
) -> _Plan:
    variables = {**s2i.environment(context / "src"), **spec.environment}
    s2i.remove_ignored(context / "src")
    if "assemble" not in scripts and (names := recipes.other_processes(context / "src")):
        steps.say(
            f"warning: of the Procfile, only web runs, and not {', '.join(names)}; for those, see"
            " --release and -- COMMAND in `gear install --help`"
        )
    _write_scripts(context / "scripts", scripts)
    for directory in context.iterdir():
        directory.chmod(0o755)
    if "assemble" not in scripts:
        steps.say(f"{spec.builder} has no s2i scripts, so gear's own rules are used")
    elif "save-artifacts" in scripts and not spec.clean:
        _save_artifacts(spec, steps, context, builder, scripts["save-artifacts"])
    text, arguments = s2i.containerfile(builder, context, scripts, variables)
    (context / "Containerfile").write_text(text)
    labels = {"image": spec.builder}
    file = context / "Containerfile"
    test = scripts.get("test")
    return _Plan(
        file, context, arguments, test, uses_cache=False, labels=labels, builder_id=builder.id
    )


def _write_scripts(directory: Path, scripts: Mapping[str, s2i.Script]) -> None:
    """Write the scripts that are given as content, not as a path in the builder, except `test`."""
    for name, script in scripts.items():
        if isinstance(script, bytes) and name != "test":
            directory.mkdir(exist_ok=True)
            s2i.write_script(directory / name, script)


def _save_artifacts(
    spec: Spec, steps: Steps, context: Path, builder: s2i.Builder, script: s2i.Script
) -> None:
    """Put what the previous image saves into the context. Without it, the build is a clean one.

    The script writes a tar archive to stdout, or, in older builders, fills the artifacts directory.
    """
    if not (previous := engine.image_id(spec.previous or full_tag(spec.tag))):
        return
    steps.say(f"Saving artifacts from the previous image {previous[:12]}")
    archive = context / "artifacts.tar"
    directory = context / "artifacts"
    directory.mkdir()
    directory.chmod(0o777)
    path = s2i.script_path(builder, "save-artifacts", script)
    mounts = {directory: f"{builder.destination}/artifacts"}
    if isinstance(script, bytes):
        copy = context.with_name("save-artifacts")
        mounts[copy] = path
        s2i.write_script(copy, script)
    try:
        with archive.open("wb") as file:
            engine.run_once(
                steps,
                "save-artifacts",
                previous,
                [path],
                mounts,
                user=builder.assemble_user,
                stdout=file,
                confined=bool(spec.pusher),
            )
        if any(directory.iterdir()):
            archive.unlink()
            return
        if archive.stat().st_size:
            with tarfile.open(archive) as saved:
                saved.getmembers()  # This raises if the archive is damaged.
            return
    except StepFailed as error:
        steps.say(f"warning: {error.message}; this is a clean build")
    except (tarfile.TarError, EOFError):
        steps.say("warning: save-artifacts did not write a tar archive; this is a clean build")
    archive.unlink()
    files.remove_tree(directory)


def _test(spec: Spec, plan: _Plan, steps: Steps, work: Path, image: str) -> None:
    mounts = {}
    if spec.test:
        command = ["/bin/sh", "-c", spec.test]
    elif isinstance(plan.test, bytes):
        s2i.write_script(work / "test", plan.test)
        command = [_TEST_PATH]
        mounts = {work / "test": _TEST_PATH}
    elif plan.test:
        command = [plan.test]
    else:
        return
    steps.say("Running the test")
    engine.run_once(steps, "the test", image, command, mounts, confined=bool(spec.pusher))
    steps.say("The test passed")


def _call_back(spec: Spec, steps: Steps, *, success: bool) -> None:
    if not spec.callback_url:
        return
    body = json.dumps({"payload": "".join(f"{line}\n" for line in steps.log), "success": success})
    try:
        if urls.download(spec.callback_url, body.encode()) is None:
            raise Invalid(f"{urls.shown(spec.callback_url)}: HTTP status 404")
    except StrakeError as error:
        steps.say(f"warning: the callback failed: {error.message}")
