"""A strict HTML parser for testing the generated pages."""

import re
from dataclasses import dataclass, field
from html.parser import HTMLParser

_VOID_ELEMENTS = frozenset({"br", "img", "link", "meta"})

Attributes = dict[str, str]


@dataclass
class Element:
    """An HTML element. `inside` holds the IDs of its ancestors."""

    tag: str
    attributes: Attributes
    inside: tuple[str, ...]


@dataclass
class Page(HTMLParser):
    """A parsed page. Every element that is not void must have a matching end tag."""

    elements: list[Element] = field(default_factory=list)
    text: str = ""
    style: str = ""
    _open: list[Element] = field(default_factory=list)

    def __post_init__(self) -> None:
        super().__init__(convert_charrefs=True)

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        attributes = {name: value or "" for name, value in attrs}
        ids = tuple(each.attributes["id"] for each in self._open if "id" in each.attributes)
        element = Element(tag, attributes, ids)
        self.elements.append(element)
        if tag not in _VOID_ELEMENTS:
            self._open.append(element)

    def handle_endtag(self, tag: str) -> None:
        assert self._open, f"nothing is open at </{tag}>"
        assert self._open.pop().tag == tag, f"mismatched end tag </{tag}>"

    def handle_data(self, data: str) -> None:
        if self._open and self._open[-1].tag == "style":
            self.style += data
        else:
            self.text += data

    def within(self, id_: str, tag: str) -> list[Element]:
        """Return the `tag` elements inside the element that has the given ID."""
        return [each for each in self.elements if each.tag == tag and id_ in each.inside]

    @property
    def links(self) -> list[str]:
        """The targets of all links, in document order."""
        return [each.attributes["href"] for each in self.elements if each.tag == "a"]

    def themes(self) -> tuple[dict[str, str], dict[str, str]]:
        """Return the stylesheet's colour variables for light mode and for dark mode."""
        light, dark = re.findall(r":root \{(.*?)\}", self.style)
        return _colours(light), _colours(light) | _colours(dark)


def parse(html: str) -> Page:
    """Parse a page. Raises AssertionError if it is not well formed."""
    page = Page()
    page.feed(html)
    page.close()
    assert not page._open, f"unclosed elements: {[each.tag for each in page._open]}"
    ids = [each.attributes["id"] for each in page.elements if "id" in each.attributes]
    assert len(ids) == len(set(ids)), f"duplicate ID in {ids}"
    return page


def _colours(block: str) -> dict[str, str]:
    return dict(re.findall(r"--([a-z-]+): (#[0-9a-f]{6});", block))
