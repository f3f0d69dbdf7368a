"""The stylesheet and the HTML skeleton that all pages share."""

from __future__ import annotations

import base64
from html import escape

from release.publishing.theme import Theme
from services.lib.web import style_sheet

GENERATOR = '<meta name="generator" content="release pages">'
"""Marks generated pages, so that pages from other sources are never overwritten or removed."""

_POLICY = "default-src 'none'; style-src 'unsafe-inline'; img-src data:; font-src data:"
_STYLE = """
body { font-size: 1rem; line-height: 1.55; }
header, main, footer { max-width: 62rem; margin: 0 auto; padding: 0 1.25rem; }
header { display: flex; align-items: center; gap: 1rem; padding-top: 1.75rem; }
header img { width: 3.25rem; height: 3.25rem; flex: none; }
header p { margin: 0; color: var(--soft); }
h1 { font-size: 1.75rem; line-height: 1.2; margin: 0; }
h2 { font-size: 1.3rem; line-height: 1.3; margin: 2.5rem 0 .5rem; }
h3 { font-size: 1.05rem; margin: 0 0 .25rem; }
:focus-visible { border-radius: 4px; }
summary { padding: .3rem 0; }
summary h2, summary h3 { display: inline; }
nav { display: flex; flex-wrap: wrap; gap: .25rem 1.25rem; margin: 1.25rem 0 0; }
nav a { padding: .25rem 0; }
main > pre, section > pre { background: var(--card); }
.small { font-size: .9rem; }
.note { border-left: 4px solid; padding: .1rem 0 .1rem .75rem; margin: 1.25rem 0 0; }
.cards { display: grid; gap: 1rem; margin: 1rem 0;
  grid-template-columns: repeat(auto-fit, minmax(min(100%, 20rem), 1fr)); }
.card:first-child, .card:nth-child(n+4), .card:last-child { grid-column: 1 / -1; }
.card > p { margin: 0 0 .75rem; }
.get { display: inline-block; background: var(--accent); color: var(--on-accent);
  text-decoration: none; font-weight: 600; border-radius: 8px; padding: .5rem 1rem; }
.get:hover { text-decoration: underline; }
details .get { display: block; background: none; color: var(--accent); padding: .15rem 0;
  font-weight: normal; text-decoration: underline; }
dl { display: grid; grid-template-columns: max-content 1fr; gap: .35rem 1.25rem; margin: .75rem 0; }
ul { margin: .5rem 0; padding-left: 1.2rem; }
table { margin: .5rem 0 1rem; }
th, td { vertical-align: top; padding: .45rem 1rem .45rem 0; }
th { font-size: .9rem; }
.size { text-align: right; white-space: nowrap; font-variant-numeric: tabular-nums; }
footer { border-top: 1px solid var(--line); margin-top: 3rem; padding-top: 1rem;
  padding-bottom: 2rem; }
footer nav { margin: 0; }
.jump { display: none; }
@media (max-width: 36rem) {
  .jump { display: flex; margin: .5rem 0 0; }
  header { padding-top: 1.25rem; }
  dl { grid-template-columns: 1fr; gap: 0; } dd { margin-bottom: .6rem; }
  thead { display: none; } tr { display: block; padding: .5rem 0;
  border-bottom: 1px solid var(--line); }
  td { display: block; border: 0; padding: 0; } .size { text-align: left; }
}
"""


def document(title: str, body: str, theme: Theme, head: str = "", style: str = "") -> str:
    """Return a complete HTML document. Only `title` is escaped; the other strings must be safe."""
    return "\n".join(
        [
            '<!doctype html><html lang="en"><head><meta charset="utf-8">',
            '<meta name="viewport" content="width=device-width, initial-scale=1">',
            '<meta http-equiv="Content-Security-Policy" ' f'content="{_POLICY}">',
            f"{GENERATOR}{head}",
            f'<title>{escape(title)}</title><link rel="icon" href="{logo(theme)}">',
            f"<style>{style_sheet.stylesheet(theme.colour)}{_STYLE}{style}</style>",
            f'<style id="brand">{theme.rules}</style></head><body>',
            body,
            "</body></html>",
            "",
        ]
    )


def logo(theme: Theme) -> str:
    """Return the brand's logo as a data URL. An SVG that is loaded as an image runs no scripts."""
    return f"data:image/svg+xml;base64,{base64.b64encode(theme.logo).decode()}"


def banner(theme: Theme, subtitle: str) -> str:
    """Return the page header: the logo, the name, and a subtitle given as HTML."""
    picture = f'<img src="{logo(theme)}" alt="">' if theme.logo else ""
    return f"<header>{picture}<div><h1>{escape(theme.name)}</h1><p>{subtitle}</p></div></header>"
