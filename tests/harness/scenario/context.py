"""The context of a scenario: what it tests, where it works, and how it reports."""

import datetime
import os
import tempfile
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import cached_property
from pathlib import Path
from typing import Any

from release.repository import Repository
from release.signing.keys import KeyDirectory
from services.lib.errors import StrakeError
from tests.harness.measurements import Row, table
from tests.harness.releases import keys as signing
from tests.harness.releases import repository
from tests.harness.releases.derived import BootableRelease
from tests.harness.releases.serving import RepositoryServer, serve_repository
from tests.harness.scenario import journals
from tests.harness.scenario.assertions import expect
from tests.harness.scenario.errors import CannotRun, ExitStatus
from tests.harness.scenario.machines import UpdateSetup
from tests.harness.under_test import IMAGE, METAL, TREE, NotApplicable, Subject, WorkTreeSubject
from tools.lab import Backend, ContainerBackend, Lab, NotAllowed, VmBackend, mode
from tools.sandbox import SandboxError
from tools.vm import Image, Options, Programs, VirtualMachine, launched, locate


def exit_status(error: StrakeError) -> ExitStatus:
    """Return the outcome of a scenario that has ended with an error."""
    if isinstance(error, NotApplicable):
        return ExitStatus.NOT_APPLICABLE
    is_host = isinstance(error, CannotRun | NotAllowed | SandboxError)
    return ExitStatus.CANNOT_RUN if is_host else ExitStatus.FAILED


class Context:
    """What a scenario gets. Nothing is built, unpacked or started before it is used.

    Attributes:
        subject: the files under test.
        work: an empty directory, which is deleted afterwards.
        show: prints a result as it is. `log` is for progress.
        failures: the claims that did not hold so far.
    """

    def __init__(
        self,
        subject: Subject,
        work: Path,
        stack: ExitStack,
        show: Callable[[str], None],
        find_programs: Callable[[], Programs],
    ) -> None:
        self.subject = subject
        self.work = work
        self.show = show
        self.failures: list[str] = []
        self._stack = stack
        self._find_programs = find_programs
        self._started = time.monotonic()

    @classmethod
    @contextmanager
    def opened(
        cls,
        subject: Subject,
        show: Callable[[str], None] = print,
        find_programs: Callable[[], Programs] = locate,
    ) -> Iterator[Context]:
        """Yield a context, and clean up after the block.

        Raises:
            ScenarioError: a failure was recorded. That outweighs a later reason to skip the rest.
        """
        with ExitStack() as stack:
            work = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="strake-try-")))
            context = cls(subject, work, stack, show, find_programs)
            try:
                yield context
            except StrakeError as error:
                if exit_status(error) is ExitStatus.FAILED or not context.failures:
                    raise
                context.log(error.message)
            expect(not context.failures, f"failed: {'; '.join(context.failures)}")

    def log(self, text: str) -> None:
        """Print each line with the seconds since the scenario began."""
        for line in text.splitlines():
            self.show(f"{time.monotonic() - self._started:7.1f} s  {line}")

    def check(self, holds: object, claim: str) -> None:
        """Log a claim. If it does not hold, the scenario goes on, and fails at its end."""
        self.log(claim if holds else f"FAILED: {claim}")
        if not holds:
            self.record_failure(claim)

    def record_failure(self, what: str) -> None:
        """Make the scenario fail at its end, and save the journals now."""
        self.failures.append(what)
        journals.save_all()

    @contextmanager
    def step(self, name: str) -> Iterator[None]:
        """Log a step. If it fails, the scenario goes on, and fails at its end."""
        self.log(name)
        try:
            yield
        except StrakeError as error:
            if exit_status(error) is not ExitStatus.FAILED:
                raise
            self.log(f"FAILED: {error.render().removeprefix('error: ')}")
            self.record_failure(name)

    def report(self, rows: Iterable[Row]) -> None:
        """Print measurements, even if taking one fails. One over its limit is a failure."""
        taken: list[Row] = []
        try:
            for row in rows:
                taken.append(row)
                if row.met is False:
                    self.record_failure(f"{row.name} is over its limit")
        finally:
            self.show(table(taken))

    @cached_property
    def programs(self) -> Programs:
        """QEMU and its tools."""
        return self._find_programs()

    @property
    def accel(self) -> str:
        """The accelerator for virtual machines. `STRAKE_ACCEL=tcg` forces emulation."""
        return os.environ.get("STRAKE_ACCEL", "auto")

    def image(self, target: str = IMAGE) -> Image:
        """Return a disk image of the subject."""
        return Image.load(self.subject.outputs(target))

    def release(self, extensions: Iterable[str] = (), target: str = IMAGE) -> BootableRelease:
        """Return the subject as a release, with the named system extensions."""
        return BootableRelease.of(self.subject, extensions, target)

    @contextmanager
    def machine(self, image: Image, name: str, **options: Any) -> Iterator[VirtualMachine]:
        """Power on a virtual machine without an update server. `options` are those of `Options`."""
        chosen = Options(name=name, accel=self.accel, **options)
        with (
            launched(image, chosen, self.programs, base=self.work) as machine,
            journals.saved_on_failure(machine),
        ):
            yield machine

    def namespaces(self, tree: Path | None = None) -> Backend:
        """Return the lab backend that runs a root.tar, by default the subject's, in namespaces.

        Raises:
            CannotRun: this host does not permit that.
        """
        self.require_namespaces()
        return ContainerBackend(tree or self.subject.file(TREE, "root.tar"))

    def require_namespaces(self) -> None:
        """Raise CannotRun unless this host permits labs in namespaces."""
        if (choice := mode.choose()).mode is mode.Mode.MACHINES:
            raise CannotRun(f"it needs namespaces: {choice.reason}", choice.hint)

    def virtual_machines(self) -> Backend:
        """Return the lab backend that boots the subject in virtual machines, without firmware.

        Of the work tree, they run the metal flavor, so that a lab compiles no kernel.
        """
        target = METAL if isinstance(self.subject, WorkTreeSubject) else IMAGE
        first_use = threading.Lock()

        def launch(name: str, **options: Any) -> AbstractContextManager[VirtualMachine]:
            with first_use:
                image = self.image(target)
                _ = self.programs
            return self.machine(image, name, direct=True, **options)

        return VmBackend(launch)

    def backend(self, *, vm: bool = False) -> Backend:
        """Return namespaces if this host permits them and `vm` is false, else virtual machines."""
        choice = mode.choose()
        if not vm and choice.mode is mode.Mode.MACHINES:
            self.log(f"using virtual machines, which take longer: {choice.reason}")
        return self.virtual_machines() if self.uses_vms(vm=vm) else self.namespaces()

    def uses_vms(self, *, vm: bool) -> bool:
        """Return whether `backend` returns virtual machines, whose timeouts must be longer."""
        return vm or mode.choose().mode is mode.Mode.MACHINES

    @contextmanager
    def lab(self, backend: Backend | None = None, *, vm: bool = False) -> Iterator[Lab]:
        """Yield an empty lab, by default with the backend that `backend` returns."""
        with Lab(journals.RegisteringBackend(backend or self.backend(vm=vm))) as lab:
            try:
                yield lab
            except Exception:
                journals.save_all()
                raise

    @cached_property
    def keys(self) -> KeyDirectory:
        """The test keys that sign the scenario's repository. A scenario may set others first."""
        return signing.signing_keys(self.work / "keys")

    def publish(
        self,
        releases: Iterable[BootableRelease],
        now: datetime.datetime | None = None,
        *,
        deltas: bool = True,
        loaders: tuple[Path, Path] | None = None,
    ) -> Repository:
        """Add releases to the scenario's repository; see `repository.publish`."""
        return repository.publish(
            releases, self.keys, self.work, now, deltas=deltas, loaders=loaders
        )

    @cached_property
    def server(self) -> RepositoryServer:
        """The server of the scenario's repository."""
        (directory := self.work / "repository").mkdir(exist_ok=True)
        return self.serve(directory, signing.trusted_root(self.keys))

    def serve(self, directory: Path, root: bytes) -> RepositoryServer:
        """Serve a repository until the scenario ends. `root` is its trusted TUF root."""
        return self._stack.enter_context(serve_repository(directory, root))

    def update_setup(self, image: Image | None = None, **settings: Any) -> UpdateSetup:
        """Return the setup of a machine that updates from the scenario's repository.

        The machine has the subject's image by default. `settings` are fields of `UpdateSetup`.
        With a `server` among them, the machine keeps the TUF root of its image.
        """
        image = image or self.image()
        defaults: dict[str, Any] = {"directory": self.work, "accel": self.accel}
        if "server" not in settings:
            defaults |= {"server": self.server, "trusted_root": self.root_to_install(image)}
        return UpdateSetup(image, self.programs, **(defaults | settings))

    def root_to_install(self, image: Image) -> bytes | None:
        """Return the TUF root that a machine needs to trust `keys`, unless its image pins it."""
        return signing.root_to_install(image.slot, self.keys)
