import io

import pytest
from rich.console import Console
from rich.markdown import Markdown

from release.markdown import escape, escape_prose


def shown(text: str) -> str:
    console = Console(file=io.StringIO(), width=200)
    console.print(Markdown(text))
    assert isinstance(console.file, io.StringIO)
    return console.file.getvalue().strip()


@pytest.mark.parametrize(
    "text",
    ["L'Atelier & <Linux>", r'"x" $HOME \ back \\', "*.so.* __init__ &amp; [a](b) ~~c~~", "`id` #"],
)
def test_escaped_text_renders_literally(text: str) -> None:
    assert shown(escape(text)) == text


def test_dollar_signs_are_escaped() -> None:
    """GitHub and GitLab would otherwise render them as math."""
    assert escape("$HOME or $x$") == r"\$HOME or \$x\$"
    assert shown(escape("$HOME or $x$")) == "$HOME or $x$"


def test_code_in_prose_stays_code() -> None:
    assert escape_prose("Read <name> of `<a_b>`") == r"Read \<name\> of `<a_b>`"
    assert shown(escape_prose("Read *.so.* of `<a_b>`")) == "Read *.so.* of <a_b>"
