"""The base style sheet of all web pages, in a brand's colour.

Each page adds its own rules after it, and takes its colours from the variables of `PALETTES`, from
`--accent` and from `--on-accent`. The web console sets them to Cockpit's, and uses only `RULES`.
The `brand_rules` come last, so that they can override both.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from services.lib.text import textfile
from services.lib.web import colours

COLOUR = "#0a6ebd"
"""The colour of pages that have no brand."""

BRAND_CSS = "usr/share/branding/style.css"
"""A brand's own rules, in its overlay and therefore in its image."""

PALETTES: Mapping[str, tuple[str, str]] = {
    "page": ("#ffffff", "#111418"),
    "card": ("#f5f6f8", "#1c2127"),
    "text": ("#1b1f24", "#e8eaed"),
    "soft": ("#57606a", "#a3acb6"),
    "line": ("#8884", "#8884"),
    "edge": ("#858d97", "#6e7681"),
    "good": ("#116329", "#6fd28a"),
    "warn": ("#845400", "#e9bd5c"),
    "bad": ("#b3261e", "#ffa198"),
}
"""Each variable's value in the light and in the dark scheme."""

RULES = """
:root { --sans: system-ui, -apple-system, "Segoe UI", sans-serif;
  --mono: ui-monospace, SFMono-Regular, Menlo, Consolas, monospace; }
* { box-sizing: border-box; }
[hidden] { display: none !important; }
body { margin: 0; background: var(--page); color: var(--text); overflow-wrap: anywhere;
  font: .9375rem/1.5 var(--sans); }
p { margin: .5rem 0; }
a { color: var(--accent); text-underline-offset: .15em; }
:focus-visible { outline: 3px solid var(--accent); outline-offset: 2px; }
button, input, select, textarea { font: inherit; }
summary { cursor: pointer; }
code, pre { font: .85rem/1.5 var(--mono); }
pre { margin: .6rem 0; padding: .6rem .75rem; border: 1px solid var(--line); border-radius: 6px;
  background: var(--page); white-space: pre-wrap; }
table { width: 100%; border-collapse: collapse; }
th, td { border-bottom: 1px solid var(--line); text-align: start; vertical-align: baseline; }
th, dt { color: var(--soft); font-weight: normal; }
dd { margin: 0; }
.soft { color: var(--soft); } .good { color: var(--good); }
.warn { color: var(--warn); } .bad { color: var(--bad); }
.card { min-width: 0; padding: 1.1rem 1.25rem; border-radius: 12px; background: var(--card); }
"""


def stylesheet(colour: str = COLOUR) -> str:
    """Return the variables and the rules. `colour` is `#rrggbb`, and is adjusted for contrast."""
    light, dark = (_variables(colour, scheme) for scheme in (0, 1))
    return (
        f"\n:root {{ color-scheme: light dark; {light} }}"
        f"\n@media (prefers-color-scheme: dark) {{ :root {{ {dark} }} }}{RULES}"
    )


def brand_colour(ansi: str) -> str:
    """Return the colour of a brand whose ANSI_COLOR in os-release(5) is `ansi`."""
    own = colours.from_ansi(ansi)
    return colours.to_hex(own) if own else COLOUR


def brand_rules(root: Path | None) -> str:
    """Return the brand's rules in an overlay or a root file system, if any. Raises TextError."""
    if root is None or not (root / BRAND_CSS).exists():
        return ""
    # CSS reads both alike, but "</" could end the <style> element around the rules.
    return textfile.read(root / BRAND_CSS).replace("</", r"<\/")


def _variables(colour: str, scheme: int) -> str:
    values = {name: both[scheme] for name, both in PALETTES.items()}
    page = colours.parse(values["page"])
    card = colours.parse(values["card"])
    accent = colours.with_contrast(colours.parse(colour), page, card)
    values["accent"] = colours.to_hex(accent)
    values["on-accent"] = colours.to_hex(colours.with_contrast(page, accent))
    return " ".join(f"--{name}: {value};" for name, value in values.items())
