import pytest

from release.publishing import frame
from release.publishing.theme import Theme
from services.update_server.web.brand import Brand, BrandError

LOGO = b'<svg xmlns="http://www.w3.org/2000/svg"/>'


def test_the_brand_comes_from_the_download_page_unless_flags_replace_it(tmp_path):
    theme = Theme("Tills & <Co>", colour="#8a2be2", logo=LOGO)
    template = tmp_path / "page.html"
    template.write_text('{% extends "frame.html" %}{% block main %}{% endblock %}')
    (tmp_path / "index.html").write_text(frame.render(template, theme=theme))
    assert Brand.load(tmp_path) == Brand("Tills & <Co>", "#8a2be2", LOGO)
    (tmp_path / "logo.png").write_bytes(b"\x89PNG\r\n\x1a\n")
    own = Brand.load(tmp_path, "Acme", "#112233", tmp_path / "logo.png")
    assert (own.name, own.colour, own.logo_type) == ("Acme", "#112233", "image/png")


def test_a_missing_or_custom_page_gives_the_neutral_brand(tmp_path):
    assert Brand.load(None) == Brand.load(tmp_path) == Brand()
    (tmp_path / "index.html").write_bytes(b"<h1>Index of /</h1>\xff")
    assert Brand.load(tmp_path) == Brand()


def test_invalid_flags(tmp_path):
    (tmp_path / "text").write_text("no image")
    with pytest.raises(BrandError, match="not a colour"):
        Brand.load(None, colour="red;}")
    with pytest.raises(BrandError, match="cannot read"):
        Brand.load(None, logo_path=tmp_path / "missing")
    with pytest.raises(BrandError, match="neither"):
        Brand.load(None, logo_path=tmp_path / "text")
