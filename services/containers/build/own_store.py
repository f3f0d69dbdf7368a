"""Builds with podman in an image store of their own.

A Containerfile can name an image in many ways: through variables, in `COPY --from`, in a mount, or
in a base image's `ONBUILD`. podman uses any stored image without a check. So the build starts in a
store without names, and may not pull. Whenever podman names an image that it lacks, gear checks
that image and adds it, and the build continues from its cache.

A build has a `Pusher` if a git push to one of gear's repositories has started it.
"""

from __future__ import annotations

import hashlib
import json
import os
import re
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path, PurePosixPath

from services.containers.api.errors import Forbidden, Invalid, NotFound
from services.containers.build import bases, engine, sandbox
from services.containers.build.spec import Pusher, Spec, full_tag
from services.containers.build.steps import StepFailed, Steps
from services.containers.host import local_images, paths
from services.containers.trust import admission, names
from services.lib import files, proc
from services.lib.machine import image_policy, podman
from services.lib.runtime import locks

DIRECTORY = PurePosixPath("/var/lib/containers/gear-builds")
"""Beside podman's own store, so that it has the same file system and the same SELinux label."""
_COPIES = "localhost/gear-base"
"""The repository of the names that outlast a build.

A copy of a host's image is tagged with its ID on the host, and a pulled one with `public-DIGEST`.
"""
_MISSING = re.compile(
    r"creating build container: (\S+): image not known$"
    r"|from=(\S+): no stage or image found with that name$"
)
_STEP_IMAGE = re.compile(r"--> (?:Using cache )?([0-9a-f]{11,64})")
_MAX_IMAGES = 100
_UNUSED_S = 30 * 86400


def is_needed(spec: Spec) -> bool:
    return bool(spec.pusher) or image_policy.is_set(image_policy.read(paths.ROOT))


def missing_image(error: str) -> str:
    """Return the image whose absence has ended a build, if that was the cause."""
    match = _MISSING.search(error)
    return (match[1] or match[2]) if match else ""


def of_repository(name: str) -> Path:
    return paths.real(DIRECTORY / f"repo-{name}")


def unused() -> Iterator[Path]:
    """Yield the stores in which nothing was built for a month."""
    for path in paths.real(DIRECTORY).glob("*"):
        if time.time() - path.stat().st_mtime > _UNUSED_S and not locks.is_held(path):
            yield path


class _Store:
    """An image store, and the ways in which an image gets into it and out of it."""

    def __init__(self, directory: Path, steps: Steps, work: Path) -> None:
        self.root = directory / "storage"
        self.steps = steps
        self.work = work
        self.used: set[str] = set()
        """The IDs, or their starts, of the images that this build has used. Only these are kept."""
        state = f"/run/gear-builds/{_digest(directory.name)}"
        self.podman = ["podman", f"--root={self.root}", f"--runroot={state}"]
        self.podman += ["--cgroup-manager=cgroupfs", "--events-backend=none"]
        # In a mount namespace, nothing stays mounted in a store that is to be deleted.
        self.command = ["unshare", "--mount", *self.podman]

    def run(self, *words: str, check: bool = True) -> proc.Completed:
        base = podman.system_environment()
        return proc.run([*self.command, *words], base=base, check=check, timeout=podman.TIMEOUT_S)

    def images(self) -> dict[str, list[str]]:
        """Return the names of each image, newest first."""
        listed = json.loads(self.run("images", "--all", "--format=json").stdout)
        return {image["Id"]: image.get("Names") or [] for image in listed}

    def image_id(self, name: str) -> str:
        return self.run("image", "inspect", "--format={{.Id}}", name, check=False).text.strip()

    def policy(self, kind: str) -> str:
        """Return the option for a signature policy that treats all images alike."""
        path = self.work / f"{kind}.json"
        path.write_text(json.dumps({"default": [{"type": kind}]}))
        return f"--signature-policy={path}"

    def without_logins(self) -> str:
        path = self.work / "no-logins.json"
        path.write_text('{"auths": {}}')
        return f"--authfile={path}"

    def copy_in(self, image: str) -> str:
        """Copy an image from the host's store, and return its name here."""
        name = f"{_COPIES}:{image}"
        if not (copy_id := self.image_id(name)):
            copy_id = self.transfer(image, ["podman"], self.command)
            self.run("tag", copy_id, name)
        self.used.add(copy_id)
        return name

    def transfer(self, image: str, source: Sequence[str], target: Sequence[str]) -> str:
        """Copy an image without its names, and return its ID in the target store."""
        archive = self.work / "image.tar"
        env = {"TMPDIR": str(self.work)}
        output: list[str] = []
        save = [*source, "save", "--quiet", f"--output={archive}", image]
        load = [*target, "pull", "--quiet", self.policy("insecureAcceptAnything")]
        for argv in (save, [*load, f"docker-archive:{archive}"]):
            self.steps.run("copying the image", argv, env=env, on_line=output.append)
        archive.unlink()
        return next(line for line in reversed(output) if re.fullmatch("[0-9a-f]{64}", line))

    def pull(self, name: str, *options: str) -> str:
        """Pull an image under the host's signature policy, and return its ID."""
        output: list[str] = []
        argv = [*self.command, "pull", "--quiet", *options, f"docker://{name}"]
        self.steps.say(f"Pulling {name}")
        try:
            env = {"TMPDIR": str(self.work)}
            self.steps.run(f"pulling {name}", argv, env=env, on_line=output.append)
        except StepFailed as error:
            if "short-name" in error.message and name != names.qualified(name):
                return self.pull(names.qualified(name), *options)
            raise admission.refusal(name, "\n".join(output)) or error from None
        return output[-1]

    def add(self, name: str, pusher: Pusher | None) -> None:
        """Make an image available under the name that the Containerfile has for it."""
        stored = bases.find(bases.check_name(name))
        full_name = admission.resolve(name, stored.id, stored.names) if stored else ""
        full_name = full_name or names.qualified(name)
        if pusher and not bases.is_allowed(full_name, pusher.allowed_images):
            self._add_public(name, full_name, stored, pusher)
        elif "@" in name:
            # The name has a digest, which a copy of the host's image would not match.
            self.used.add(self.pull(full_name))
        else:
            self._add_from_host(name)

    def _add_from_host(self, name: str) -> None:
        on_host = local_images.obtain_image(name, self.steps.say)
        self.run("tag", self.copy_in(on_host.id), name)

    def _add_public(
        self, name: str, full_name: str, stored: bases.Stored | None, pusher: Pusher
    ) -> None:
        """Add an image that is not on the pusher's list: a shared or a public one.

        A *shared* image is in the host's store, belongs to no other application, and is not from a
        registry to which root is logged in. It is copied. Any other image must be *public*, which
        means that it can be pulled without a login.
        """
        is_local = full_name.startswith("localhost/")
        is_shared = (
            stored is not None
            and "@" not in name
            and not bases.is_private(name, stored, pusher, bases.other_uses(pusher))
            and (is_local or not bases.has_login(full_name))
        )
        if is_shared:
            self._add_from_host(name)
            return
        if is_local:
            raise bases.refusal(name, pusher, "it is missing, or belongs to another application")
        # It stays out of the host's store, where it could become the meaning of a short name.
        lasting_name = f"{_COPIES}:public-{_digest(name)}"
        # Reuse the pull of an earlier build, unless the host has the name, or it has a digest.
        image = "" if stored or "@" in name else self.image_id(lasting_name)
        if not image:
            try:
                image = self.pull(full_name if stored else name, self.without_logins())
            except StepFailed as error:
                raise bases.refusal(name, pusher, f"without a login, {error.message}") from None
            self.run("tag", image, lasting_name)
        self.used.add(image)
        if "@" not in name:
            self.run("tag", image, name)

    def forget_names(self) -> None:
        """Remove the names from earlier builds, so that each one is looked up and checked again."""
        for image, all_names in self.images().items():
            if stale_names := [name for name in all_names if not name.startswith(f"{_COPIES}:")]:
                self.run("untag", image)
                for name in set(all_names) - set(stale_names):
                    self.run("tag", image, name)

    def keep_only(self, kept: set[str]) -> None:
        """Remove all images but those whose IDs begin with one of `kept`."""
        if others := [image for image in self.images() if not image.startswith(tuple(kept))]:
            self.run("rmi", "--force", "--no-prune", *others, check=False)


def _digest(value: object) -> str:
    return hashlib.sha256(json.dumps(value, sort_keys=True).encode()).hexdigest()[:16]


@contextmanager
def _opened(spec: Spec, steps: Steps, work: Path) -> Iterator[_Store]:
    """Yield the store of a repository, or of an image's name. It is the cache of their builds.

    A *stamp* file holds a digest of the rules under which the images were admitted, and the store
    is emptied if they have changed. After a success, only the images that the build has used stay.
    After an ordinary failure, those from before the build stay. After any other error, none do.
    """
    if spec.pusher:
        directory = of_repository(spec.pusher.repository)
    else:
        directory = paths.real(DIRECTORY / f"image-{_digest(names.repository(full_tag(spec.tag)))}")
    paths.make_directory(DIRECTORY)
    directory.mkdir(0o700, exist_ok=True)
    with locks.held(directory, on_wait=lambda: steps.say("Waiting for another build")):
        store = _Store(directory, steps, work)
        stamp = directory / "rules"
        allowed_images = spec.pusher.allowed_images if spec.pusher else None
        rules = _digest([image_policy.read(paths.ROOT), allowed_images])
        # The stamp is missing after a build that was cut short.
        is_valid = stamp.exists() and stamp.read_text() == rules
        if store.root.exists() and (spec.clean or not is_valid):
            files.remove_tree(store.root)
        stamp.unlink(missing_ok=True)
        store.root.mkdir(exist_ok=True)
        before = set(store.images())
        store.forget_names()
        try:
            yield store
        except (StepFailed, Forbidden, Invalid, NotFound):
            store.keep_only(before)
            stamp.write_text(rules)
            raise
        except BaseException:
            files.remove_tree(store.root)
            raise
        store.keep_only(store.used)
        stamp.write_text(rules)
        os.utime(directory)


@contextmanager
def built(
    spec: Spec,
    steps: Steps,
    containerfile: Path,
    context: Path,
    work: Path,
    options: Sequence[str],
    builder: str = "",
) -> Iterator[str]:
    """Build an image without a name, put it into the host's store, and yield its ID.

    If the block fails, a new image is removed again.

    Args:
        builder: the ID of the admitted image that a generated Containerfile starts from.
    """
    if spec.pusher and containerfile.suffix == ".in":
        raise Invalid(f"a push cannot build {containerfile.name}, which needs the C preprocessor")
    with _opened(spec, steps, work) as store:
        words = [*engine.build_words(containerfile, work), *options, "--pull=never"]
        words += [f"--from={store.copy_in(builder)}"] if builder else []
        with ExitStack() as stack:
            run: Callable[..., None]
            if spec.pusher:
                box = stack.enter_context(sandbox.opened(steps, work))
                words += [*sandbox.build_options(store.root), store.policy("reject"), str(context)]
                run = partial(box.run, "the build", [*store.podman, *words], writable=[store.root])
            else:
                argv = [*store.command, *words, "--cgroup-manager=systemd", str(context)]
                run = partial(steps.run, "the build", argv, containers_first=True)
            _build(store, spec.pusher, run)
        image = engine.built_id(work)
        store.used.add(image)
        is_new = not engine.image_id(image)
        if is_new:
            image = store.transfer(image, store.command, ["podman"])
    try:
        yield image
    except BaseException:
        if is_new:
            podman.run("rmi", "--no-prune", image, check=False)
        raise


def _build(store: _Store, pusher: Pusher | None, run: Callable[..., None]) -> None:
    def report(line: str) -> None:
        if match := _STEP_IMAGE.fullmatch(line):
            store.used.add(match[1])
        if not engine.is_outcome(line) and not missing_image(line):
            store.steps.say(line)

    added: set[str] = set()
    while True:
        try:
            run(
                env={"TMPDIR": str(store.work), **(sandbox.BUILD_ENV if pusher else {})},
                on_line=report,
            )
        except StepFailed as error:
            name = missing_image(error.message)
            if not name or name in added or len(added) >= _MAX_IMAGES:
                raise
        else:
            return
        added.add(name)
        store.add(name, pusher)
