"""A difference as HTML: first the answers for a reviewer, then every change."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from html import escape

from release.diff.model import Change, Difference, Section
from release.diff.summary import summary
from release.site.face import Face
from release.site.frame import banner, document

_STYLE = """
details.part { border-top: 1px solid var(--line); padding: .6rem 0; }
.rows { list-style: none; margin: .4rem 0 0; padding: 0; }
.rows li { display: grid; grid-template-columns: 1.2rem 2fr 3fr; gap: 0 .5rem; padding: .25rem 0;
  font: .85rem/1.5 ui-monospace, SFMono-Regular, Menlo, Consolas, monospace; }
.rows pre { grid-column: 2 / -1; margin: .3rem 0; background: var(--card); }
.rows b { text-align: center; } .rows .was { color: var(--soft); }
.added b, ins { color: var(--good); } .removed b, del { color: var(--bad); }
ins, del { text-decoration: none; }
@media (max-width: 36rem) {
  .rows li { grid-template-columns: 1.2rem 1fr; } .rows span + span { grid-column: 2; }
}
"""
_OPEN = 20
"""Sections with more changes than this are folded at first."""
_MARKS = {"added": "+", "removed": "\N{MINUS SIGN}", "changed": "~"}


def page(difference: Difference, face: Face, back: str = "", about: str = "") -> str:
    """The whole page; `back` is the address of the page that led here, `about` is HTML."""
    title = _title(difference)
    link = f'<a href="{escape(back)}">All releases</a>' if back else ""
    return document(
        title,
        f"{banner(face, link)}<main><h2>{escape(title)}</h2>{about}{_body(difference)}</main>",
        face,
        style=_STYLE,
    )


def _title(difference: Difference) -> str:
    """Both names, that of the product once."""
    name, _, before = difference.before.rpartition(" ")
    after = difference.after.removeprefix(f"{name} ")
    return f"{name} {before} → {after}".strip()


def _body(difference: Difference) -> str:
    if difference.same:
        return "<p>Nothing differs.</p>"
    parts = [facts(difference, "")]
    if difference.update:
        parts.append(f"<p>A machine fetches {escape(str(difference.update))}.</p>")
    parts.append(
        '<h2>Every change</h2><p class="soft small">+ added, &minus; removed, ~ changed</p>'
    )
    for section in difference.sections:
        if section.changes:
            parts += _section(section)
    if difference.versioned:
        parts += _versioned(difference.versioned)
    if difference.unchanged:
        parts.append(f'<p class="soft">The same: {escape(difference.unchanged)}.</p>')
    return "\n".join(parts)


def facts(difference: Difference, page: str) -> str:
    """The answers for a reviewer; `page` is the address of the whole difference."""
    rows = []
    for fact in summary(difference):
        text = escape(fact.text)
        if fact.key:
            rows.append(f'<dt><a href="{escape(page)}#{fact.key}">{fact.title}</a></dt>')
            rows.append(f"<dd>{text}</dd>")
        else:
            rows.append(f'<dt>{fact.title}</dt><dd class="soft">{text}</dd>')
    return f"<dl>{''.join(rows)}</dl>"


def _section(section: Section) -> Iterator[str]:
    opened = " open" if len(section.changes) <= _OPEN else ""
    yield f'<details class="part"{opened}><summary><h3>{escape(section.title)}</h3>'
    yield f'<span class="soft">{len(section.changes)}</span></summary>'
    # A link to something inside of folded details opens them.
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


def _versioned(changes: Sequence[Change]) -> Iterator[str]:
    yield '<details class="part"><summary><h3>Only the version in them changed</h3>'
    yield f'<span class="soft">{len(changes)}</span></summary><ul>'
    yield from (f"<li><code>{escape(change.name)}</code></li>" for change in changes)
    yield "</ul></details>"
