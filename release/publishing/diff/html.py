"""Render a release diff as HTML: a summary for reviewers, followed by all changes."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from html import escape

from release.publishing.diff.model import Change, ReleaseDiff, Section
from release.publishing.diff.summary import summary
from release.publishing.frame import banner, document
from release.publishing.theme import Theme

_STYLE = """
details.part { border-top: 1px solid var(--line); padding: .6rem 0; }
.rows { list-style: none; margin: .4rem 0 0; padding: 0; }
.rows li { display: grid; grid-template-columns: 1.2rem 2fr 3fr; gap: 0 .5rem; padding: .25rem 0;
  font: .85rem/1.5 var(--mono); }
.rows pre { grid-column: 2 / -1; margin: .3rem 0; background: var(--card); }
.rows b { text-align: center; } .rows .was { color: var(--soft); }
.added b, ins { color: var(--good); } .removed b, del { color: var(--bad); }
ins, del { text-decoration: none; }
@media (max-width: 36rem) {
  .rows li { grid-template-columns: 1.2rem 1fr; } .rows span + span { grid-column: 2; }
}
"""
_MAX_EXPANDED = 20
"""Sections with more changes than this start collapsed."""
_MARKS = {"added": "+", "removed": "\N{MINUS SIGN}", "changed": "~"}


def render_page(diff: ReleaseDiff, face: Theme, back: str = "", about: str = "") -> str:
    """Render a complete page. `back` is the URL of the release list, `about` is extra HTML."""
    title = _title(diff)
    link = f'<a href="{escape(back)}">All releases</a>' if back else ""
    return document(
        title,
        f"{banner(face, link)}<main><h2>{escape(title)}</h2>{about}{_body(diff)}</main>",
        face,
        style=_STYLE,
    )


def _title(diff: ReleaseDiff) -> str:
    """Return a title with both versions that mentions the product name only once."""
    name, _, before = diff.before.rpartition(" ")
    after = diff.after.removeprefix(f"{name} ")
    return f"{name} {before} → {after}".strip()


def _body(diff: ReleaseDiff) -> str:
    if diff.is_empty:
        return "<p>No changes.</p>"
    parts = [render_summary(diff, "")]
    if diff.update:
        parts.append(f"<p>Update download: {escape(str(diff.update))}.</p>")
    parts.append(
        '<h2>All changes</h2><p class="soft small">+ added, &minus; removed, ~ changed</p>'
    )
    for section in diff.sections:
        if section.changes:
            parts += _section(section)
    if diff.version_only:
        parts += _version_only(diff.version_only)
    if diff.unchanged_titles:
        parts.append(f'<p class="soft">Unchanged: {escape(diff.unchanged_titles)}.</p>')
    return "\n".join(parts)


def render_summary(diff: ReleaseDiff, page: str) -> str:
    """Render the summary as a definition list. `render_page` is the URL of the full diff."""
    rows = []
    for row in summary(diff):
        text = escape(row.text)
        if row.key:
            rows.append(f'<dt><a href="{escape(page)}#{row.key}">{row.title}</a></dt>')
            rows.append(f"<dd>{text}</dd>")
        else:
            rows.append(f'<dt>{row.title}</dt><dd class="soft">{text}</dd>')
    return f"<dl>{''.join(rows)}</dl>"


def _section(section: Section) -> Iterator[str]:
    opened = " open" if len(section.changes) <= _MAX_EXPANDED else ""
    yield f'<details class="part"{opened}><summary><h3>{escape(section.title)}</h3>'
    yield f'<span class="soft">{len(section.changes)}</span></summary>'
    # Browsers expand a collapsed <details> when a link points to an element inside it.
    yield f'<ul class="rows" id="{section.key}">'
    yield from map(_row, section.changes)
    yield "</ul></details>"


def _row(change: Change) -> str:
    start = f'<li class="{change.kind}"><b>{_MARKS[change.kind]}</b>'
    start += f"<span>{escape(change.name)}</span>"
    if change.lines:
        lines = "\n".join(map(_line, change.lines))
        return f"{start}<pre>{lines}</pre></li>"
    before, after = escape(change.before), escape(change.after)
    if change.kind == "changed":
        return f'{start}<span><span class="was">{before} →</span> {after}</span></li>'
    return f"{start}<span>{before or after}</span></li>"


def _line(line: str) -> str:
    tag = {"+": "ins", "-": "del"}.get(line[:1], "span")
    return f"<{tag}>{escape(line)}</{tag}>"


def _version_only(changes: Sequence[Change]) -> Iterator[str]:
    yield '<details class="part"><summary><h3>Only the version string changed</h3>'
    yield f'<span class="soft">{len(changes)}</span></summary><ul>'
    yield from (f"<li><code>{escape(change.name)}</code></li>" for change in changes)
    yield "</ul></details>"
