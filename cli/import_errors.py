"""What happens if a package is missing or damaged in the virtual environment of `./strake`."""

import os
import shlex
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

_FIRST_PARTY = ("cli", "release", "services", "tests", "tools")


@contextmanager
def report_damaged_packages() -> Iterator[None]:
    """Exit with an error and a hint if a third-party package cannot be imported.

    Import errors in first-party modules propagate.

    Raises:
        SystemExit: with status 1.
    """
    try:
        yield
    except (ImportError, SyntaxError) as error:
        if not _is_third_party(error):
            raise
        _restart_with_all_packages(Path(sys.prefix))
        print(
            f"error: a Python package that ./strake needs is damaged: {error}\n"
            f"hint: remove the environment to reinstall it: rm -r {shlex.quote(sys.prefix)}",
            file=sys.stderr,
        )
        raise SystemExit(1) from error


def _restart_with_all_packages(environment: Path) -> None:
    """Run the command again, if the launcher has installed only the packages for a first boot.

    The launcher marks such an environment with the file `.few`, and a complete one with `.ok`. The
    file `.wants-all` tells it to install the rest.
    """
    markers = {name for name in (".few", ".wants-all", ".ok") if (environment / name).exists()}
    if markers != {".few"}:
        return
    (environment / ".wants-all").touch()
    launcher = Path(__file__).resolve().parents[1] / "strake"
    os.chdir(os.environ.get("STRAKE_CALLER_DIR", "."))
    sys.stdout.flush()
    os.execv(launcher, [str(launcher), *sys.argv[1:]])


def _is_third_party(error: ImportError | SyntaxError) -> bool:
    """Return whether the module that failed to import is third-party."""
    path = error.filename if isinstance(error, SyntaxError) else error.path
    if path is not None:
        return path.startswith(sys.prefix)
    name = error.name if isinstance(error, ImportError) else None
    return name is not None and name.partition(".")[0] not in _FIRST_PARTY
