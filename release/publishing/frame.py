"""Render HTML from Jinja2 templates. A page that extends `frame.html` gets the brand's look."""

import base64
import datetime
import functools
from pathlib import Path

import jinja2

from release.publishing.theme import Theme
from services.lib.text.sizes import format_size
from services.lib.web.style_sheet import stylesheet

GENERATOR = '<meta name="generator" content="release pages">'
"""Marks generated pages, so that pages from other sources are never overwritten or removed."""

_SHARED_TEMPLATES = Path(__file__).with_name("templates")


def render(template: Path, /, **values: object) -> str:
    """Render a template, which may use those beside it and the shared ones.

    Every value is escaped unless the template marks it `safe`. An unknown name is an error.
    """
    return _environment(template.parent).get_template(template.name).render(values)


@functools.cache
def _environment(directory: Path) -> jinja2.Environment:
    environment = jinja2.Environment(
        loader=jinja2.FileSystemLoader([directory, _SHARED_TEMPLATES]),
        autoescape=True,
        undefined=jinja2.StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
        keep_trailing_newline=True,
        auto_reload=False,
    )
    environment.globals.update(GENERATOR=GENERATOR, logo=_logo, stylesheet=stylesheet)
    environment.filters.update(day=_day, size=format_size)
    return environment


def _logo(theme: Theme) -> str:
    """Return the brand's logo as a data URL. An SVG that is loaded as an image runs no scripts."""
    return f"data:image/svg+xml;base64,{base64.b64encode(theme.logo).decode()}"


def _day(day: datetime.date) -> str:
    return f"{day.day} {day:%B %Y}"
