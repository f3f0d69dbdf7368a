"""Render a release diff as HTML: a summary for reviewers, followed by all changes."""

from pathlib import Path

from release.publishing.diff.model import ReleaseDiff
from release.publishing.diff.summary import summary
from release.publishing.frame import render
from release.publishing.theme import Theme

_TEMPLATES = Path(__file__).with_name("templates")


def render_page(diff: ReleaseDiff, theme: Theme, back: str = "", about_html: str = "") -> str:
    """Render a complete page. `back` is the release list's URL. `about_html` follows the title."""
    return render(
        _TEMPLATES / "diff.html",
        theme=theme,
        title=_title(diff),
        diff=diff,
        rows=() if diff.is_empty else summary(diff),
        page="",
        back=back,
        about_html=about_html,
    )


def render_summary(diff: ReleaseDiff, page: str) -> str:
    """Render the summary as a definition list. `page` is the URL of the full diff."""
    return render(_TEMPLATES / "summary.html", rows=summary(diff), page=page)


def _title(diff: ReleaseDiff) -> str:
    """Return a title with both versions that mentions the product name only once."""
    name, _, before = diff.before.rpartition(" ")
    after = diff.after.removeprefix(f"{name} ")
    return f"{name} {before} → {after}".strip()
