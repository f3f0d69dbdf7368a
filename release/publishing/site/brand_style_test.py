"""A brand's style sheet reaches every kind of web page, after the page's own rules."""

import base64
import hashlib
import re
import shutil
from pathlib import Path

import pytest
from starlette.applications import Starlette
from starlette.testclient import TestClient

from release.manual import project
from release.publishing import diff, theme
from release.publishing.site.page import SignatureStatus, Site, front_page
from services.fleet.api import web_page
from services.lib.release.version import Version
from services.lib.web import style_sheet
from services.update_server.web import brand as server_brand
from services.update_server.web import serving
from tools.brand import load_brand
from tools.image import console_step

BASE = Path(__file__).resolve().parents[3] / "os/brands/strake"
SAVED = '\ufeff:root { --sans: "Ö $name"; }\r\nh1::after { content: "</style>"; }\r\n'
RULES = ':root { --sans: "Ö $name"; }\nh1::after { content: "<\\/style>"; }\n'


@pytest.fixture
def brand(tmp_path):
    directory = shutil.copytree(BASE, tmp_path / "acme", copy_function=shutil.copyfile)
    settings = directory / "brand.toml"
    settings.write_text(
        settings.read_text().replace("\n[add]\n", '\n[add]\noverlay = ["overlay"]\n')
    )
    file = directory / "overlay" / style_sheet.BRAND_CSS
    file.parent.mkdir(parents=True)
    file.write_bytes(SAVED.encode())
    return load_brand(directory)


def test_download_and_diff_pages(brand):
    page = diff.render_page(diff.ReleaseDiff("1", "2", ()), theme.load(brand.directory))
    assert re.findall("(?s)<style.*?>(.*?)</style>", page)[-1] == RULES


def test_update_server_copies_the_download_page_unless_a_flag_is_given(brand, tmp_path):
    look = theme.load(brand.directory)
    site = Site(look, {}, (), {}, SignatureStatus(""))
    (tmp_path / "index.html").write_text(front_page(site), "utf-8")
    (tmp_path / "own.css").write_text("p {}")
    for flag, expected in ((None, RULES), (tmp_path / "own.css", "p {}")):
        routes = serving.routes(server_brand.Brand.load(tmp_path, css_path=flag))
        client = TestClient(Starlette(routes=routes))
        last = re.findall('rel="stylesheet" href="(.*?)"', client.get("/").text)[-1]
        assert client.get(f"/{last}").text == expected


def test_dashboard_allows_the_rules_in_its_policy(brand, monkeypatch):
    monkeypatch.setattr(web_page, "ROOT", brand.overlay)
    response = web_page.response.__wrapped__()
    (style,) = re.findall("(?s)<style>(.*?)</style>", response.body.decode())
    digest = base64.b64encode(hashlib.sha256(style.encode()).digest()).decode()
    assert style.endswith(RULES)
    assert digest in dict(response.headers)["content-security-policy"]


def test_console(brand):
    assert console_step.stylesheet("/* $name */", brand) == f"/* {brand.name} */{RULES}"


def test_manual(brand, tmp_path):
    (tmp_path / "docs").mkdir()
    (tmp_path / "docs/README.md").write_text("# Top\n")
    source = tmp_path / "source"
    project.write(tmp_path / "docs", theme.load(brand.directory), Version(400, 0, 0), source)
    assert (source / "static/brand.css").read_text("utf-8") == RULES
    assert "'brand.css']" in (source / "conf.py").read_text()


def test_a_brand_without_a_style_sheet_adds_nothing(tmp_path):
    assert style_sheet.brand_rules(tmp_path) == theme.load(BASE).rules == ""
