"""The files of the manual that are generated, wholly or in part."""

from collections.abc import Iterator
from pathlib import Path

import click

from cli.reference import commands, figures, releases, routes, settings
from cli.reference.markdown import page
from release.manual import pages
from tests.bench import results

COMMANDS = "docs/reference/commands"


def outdated(root: Path, strake: click.Command) -> dict[str, str | None]:
    """Return the new text of each missing or outdated file, and None for each file to delete.

    `strake` is the root of `./strake`. Raises GenerateError.
    """
    wanted = dict(_files(root, strake))
    changes: dict[str, str | None] = {
        path: text
        for path, text in wanted.items()
        if not (root / path).is_file() or (root / path).read_text("utf-8") != text
    }
    present = (file.relative_to(root).as_posix() for file in (root / COMMANDS).glob("*.md"))
    return changes | dict.fromkeys(path for path in present if path not in wanted)


def _files(root: Path, strake: click.Command) -> Iterator[tuple[str, str]]:
    """Yield the path and the wanted text of each file.

    The existing pages come first, with their quoted figures updated. A page that is generated in
    full may be among them, and is yielded again later. The caller keeps the last text.
    """
    runs = results.load(root / results.FILE)
    written = {f"docs/{path}": source.text for path, source in pages.load(root / "docs").items()}
    for path, text in {**written, "README.md": (root / "README.md").read_text("utf-8")}.items():
        if not path.startswith(COMMANDS):
            yield path, figures.with_current_figures(path, text, runs)
    yield f"docs/{figures.PAGE}", figures.measurements(runs)
    yield "docs/reference/brand-toml.md", settings.brand_toml(root)
    yield "docs/reference/update-conf.md", settings.update_conf_keys()
    yield "docs/reference/release-checks.md", releases.checks()
    yield "docs/reference/artifacts.md", releases.artifact_list(root)
    yield "docs/reference/routes.md", routes.routes(root)
    programs = dict(commands.pages(root, strake))
    yield from ((f"{COMMANDS}/{name}.md", text) for name, text in programs.items())
    links = "\n".join(f"- [{name}]({name}.md)" for name in programs)
    about = "These pages have what `--help` prints for each program and each of its commands."
    yield f"{COMMANDS}/{pages.INDEX}", page("Commands and flags", about, links)
