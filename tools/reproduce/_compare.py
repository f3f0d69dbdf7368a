"""Compare two directories of artifacts by content."""

from dataclasses import dataclass
from pathlib import Path

from services.lib.files import sha256
from tools.sandbox import Bind, Sandbox


@dataclass(frozen=True, slots=True)
class Comparison:
    """An artifact's digests in both builds. A digest is empty if the artifact is missing."""

    path: str
    size: int
    first: str
    second: str

    @property
    def same(self) -> bool:
        """Whether both builds produced a bit-identical artifact."""
        return self.first == self.second


def compare(first: Path, second: Path) -> tuple[Comparison, ...]:
    """Compare every file in either directory, and return the results sorted by path."""
    one = _digests(first)
    two = _digests(second)
    return tuple(
        Comparison(
            path,
            max(p.stat().st_size for p in (first / path, second / path) if p.exists()),
            one.get(path, ""),
            two.get(path, ""),
        )
        for path in sorted(one.keys() | two.keys())
    )


def explain(first: Path, second: Path, tree: Path, report: Path) -> str:
    """Return diffoscope's report on two files, and also write it to `report`.

    diffoscope runs in a sandbox whose root is the tools tree `tree`.
    """
    box = Sandbox(tree, (Bind(first, "/first"), Bind(second, "/second")))
    argv = ["diffoscope", "--max-report-size=1000000", "--text=-", "/first", "/second"]
    done = box.run(argv, check=False)
    text = done.text or done.stderr.decode("utf-8", "replace")
    report.parent.mkdir(parents=True, exist_ok=True)
    report.write_text(text)
    return text


def _digests(directory: Path) -> dict[str, str]:
    return {
        str(path.relative_to(directory)): sha256(path)
        for path in directory.rglob("*")
        if path.is_file()
    }
