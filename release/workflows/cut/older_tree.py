"""Cut a hotfix in a tree that only its own commands can build: that of commit 3e2dd324 or earlier.

The commands of such a tree ignore the rules that the repository has published for its channels, so
they must not write to that repository. They cut into a temporary repository instead. The current
tools take the release from there unchanged, check it against the rules, and publish it.

A channel's *gate* is the tests that it requires. A *loss* is something that the channel's machines
have and the release lacks. A *waiver* lets a release in despite either, with a published reason.
"""

from __future__ import annotations

import os
import subprocess
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from release.assurance.qualification.gate import gather_facts
from release.manifest import Manifest, Release
from release.repository import DeltaGenerator, Repository, State, add
from release.repository.documents import location
from release.rules.checks import Waiver
from release.rules.policy import ALL
from release.rules.requests import ReleaseFacts
from release.source_tree.git import WorkTree
from release.workflows.cut.cut import (
    PROVENANCE,
    CutError,
    Request,
    Result,
    SideEffects,
    describer,
    hold_check,
    plan_cut,
)
from release.workflows.cut.signatures import require_trusted_signer, verify_release
from release.workflows.cut.stage import Stage, staging
from release.workflows.hotfix import contents, launcher
from services.lib.files import link_or_copy
from services.lib.release.version import Version
from services.lib.trust.file_names import MANIFEST
from services.lib.trust.layout import release_role


def with_gate_waived(request: Request, own_root: Path) -> Request:
    """Return the request with the gate waived, if the hotfix was started with `--without-gate`.

    `own_root` is the user's git repository, in whose `./strake` script the command `hotfix` has
    recorded that flag. Without the flag, or if the channel has no gate, the request is unchanged.
    """
    repository = request.repository
    gate = repository.published(repository.state(), request.now).channel(request.channel).gate
    if not (gate and gate.policy and launcher.is_without_gate(own_root)):
        return request
    reason = request.overrides.waiver.reason or "A hotfix of a release from before the gate"
    # The name `all` waives the whole gate, but no loss. So the losses that the user has waived stay
    # in the list. Only their names have a colon, as in `package:podman`.
    losses = (name for name in request.overrides.waiver.names if ":" in name)
    waiver = Waiver((ALL, *losses), reason)
    return replace(request, overrides=replace(request.overrides, waiver=waiver))


def cut_older_tree(request: Request, effects: SideEffects, options: Sequence[str] = ()) -> Result:
    """Like `cut`. `options` go to the tree's own command. Raises ReleaseError."""
    repository = request.repository
    version, _ = plan_cut(request)
    with request.signing() as signer:
        require_trusted_signer(repository.keys, signer)
    effects.restore()
    with staging(repository.store.local_directory, version) as stage:
        temporary = Repository(stage.files.with_name("repository"), repository.keys)
        effects.log(f"cut {version} with the tree's own commands, into a temporary repository")
        _run_own_cut(request, version, temporary.store.directory, options)
        manifest = _take_release(temporary, request.channel, version, stage)
        staged = contents.of_staged(stage.files, manifest, WorkTree(request.root).head())

        def examine(state: State) -> ReleaseFacts:
            losses = request.guard.losses(state, request.channel, staged) if request.guard else ()
            return replace(gather_facts(repository, manifest), losses=losses)

        verify_release(repository.keys, manifest, [PROVENANCE], stage.statements)
        hold_check(request).require_current()
        effects.push(staged.commit)
        effects.detail(f"publish in {request.channel}")
        effects.on_total(sum(artifact.size for artifact in manifest.artifacts))
        change = add(
            repository,
            Release(
                version, stage.files, stage.statements, allow_hardlink=True, digest=manifest.digest
            ),
            request.channel,
            request.policy,
            effects.clock(),
            effects.progress,
            DeltaGenerator(effects.generate_delta, effects.detail)
            if effects.generate_delta
            else None,
            examine=examine,
            describe=describer(request, staged),
            overrides=request.overrides,
        )
    return Result(version, manifest, (), staged.commit, change)


def _run_own_cut(request: Request, version: Version, into: Path, options: Sequence[str]) -> None:
    argv = [str(request.root / launcher.LAUNCHER), "cut", request.channel, *options]
    argv += ["--version", str(version), "--brand", request.brand.directory.name]
    argv += ["--repository", str(into.resolve())]
    argv += ["--keys", str(request.repository.keys.path.resolve())]
    environment = {**os.environ, launcher.OWN_COMMANDS_ENV: "1"}
    # With --json, the old command still shows its progress, but prints no hints that would name the
    # temporary repository.
    done = subprocess.run(
        [*argv, "--json"], env=environment, cwd=request.root, stdout=subprocess.DEVNULL, check=False
    )
    if done.returncode:
        raise CutError(
            f"the tree's own cut ended with status {done.returncode}",
            "nothing was published; correct the error above, and cut again",
        )


def _take_release(source: Repository, channel: str, version: Version, stage: Stage) -> Manifest:
    """Link the release's files from the temporary repository into the stage."""
    state = source.state()
    listing = state.channel(channel) if state else None
    if not (state and listing and (offer := listing.offer(version))):
        raise CutError(f"the tree's own cut has not made {version}", "nothing was published")
    manifest = contents.manifest_of(source.store, channel, offer)
    (stage.files / MANIFEST).write_bytes(manifest.encode())
    artifacts = {artifact.name for artifact in manifest.artifacts}
    for path, file in state.roles[release_role(channel, version)].signed.targets.items():
        name = path.rpartition("/")[2]
        folder = stage.files if name in artifacts else stage.statements
        link_or_copy(source.store.targets / location(file), folder / name)
    return manifest
