"""Small tmpfs file systems for disk-full tests, each in a private mount namespace."""

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.harness.scenario import ScenarioError


@dataclass(frozen=True, slots=True)
class SmallDisk:
    """A mounted tmpfs. It is visible only to commands that are run with `prefix`."""

    path: Path
    prefix: tuple[str, ...]

    def run(self, *argv: str) -> str:
        """Run a command in the mount namespace, and return its standard output.

        Raises:
            ScenarioError: the command failed.
        """
        done = subprocess.run(
            [*self.prefix, *argv], capture_output=True, text=True, check=False, timeout=60
        )
        if done.returncode != 0:
            raise ScenarioError(f"{' '.join(argv)}: {done.stderr.strip()}")
        return done.stdout

    def resize(self, mebibytes: int) -> None:
        """Remount the file system with a new size.

        Raises:
            ScenarioError: `mount` failed.
        """
        # Ignore the current mount options: their UID is not mapped in a user namespace.
        options = ("--options-mode=ignore", "-o", f"remount,size={mebibytes}m")
        self.run("mount", *options, str(self.path))


@contextmanager
def small_disk(path: Path, mebibytes: int) -> Iterator[SmallDisk]:
    """Mount a tmpfs at `path` for the duration of the `with` block.

    Raises:
        ScenarioError: the namespace cannot be created, or the mount failed.
    """
    path.mkdir(parents=True, exist_ok=True)
    as_root = os.geteuid() == 0
    enter = ["unshare", "--mount"] if as_root else ["unshare", "--user", "-r", "--mount"]
    mount = f'mount -t tmpfs -o size={mebibytes}m none "$0" && echo ready && exec cat'
    holder = subprocess.Popen(
        [*enter, "sh", "-c", mount, str(path)],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )
    try:
        assert holder.stdout is not None and holder.stderr is not None
        if holder.stdout.readline() != "ready\n":
            raise ScenarioError(
                f"cannot mount a tmpfs: {holder.stderr.read().strip()}",
                "allow user namespaces, or run as root",
            )
        namespace_flags = ("-m",) if as_root else ("-U", "-m", "--preserve-credentials")
        yield SmallDisk(path, ("nsenter", "-t", str(holder.pid), *namespace_flags, "--"))
    finally:
        holder.kill()
        holder.communicate()
