import sys
from pathlib import Path

import pytest

from cli.reference import commands, figures, releases, routes, settings
from cli.reference.markdown import GenerateError
from services.update.settings import update_conf
from tests.bench import results
from tests.harness.measurements import Row, median_row, ratio_row
from tools import brand

ROOT = Path(__file__).resolve().parents[2]


@pytest.mark.parametrize(
    "text",
    [
        "USAGE:\n\tx COMMAND\n\nCOMMANDS:\n\tget    Get.\n\tlease list  List.\n\thelp  Help.\n",
        "Commands:\n  get         Get a key, and\n              wrap\n  lease list  List.\n",
        "positional arguments:\n  {get}\n    get   get\n    lease list  list\n  name  a name\n",
        "About it.\n\n  get         Get\n  lease list  List\n  put   Not supported: no.\n",
    ],
)
def test_subcommands_are_found_in_every_style(text):
    assert commands.subcommands(text) == [("get",), ("lease", "list")]


def test_help_that_fails_is_an_error():
    with pytest.raises(GenerateError, match="x --help failed: broken"):
        commands._output(["x", "--help"], lambda: sys.exit("broken"))


def test_a_new_key_of_update_conf_needs_a_description(monkeypatch):
    monkeypatch.setattr(update_conf, "KEYS", update_conf.KEYS | {"NEW"})
    with pytest.raises(GenerateError, match=r"NEW of update\.conf has no description"):
        settings.update_conf_keys()


def test_the_type_of_an_optional_key_is_not_guessed():
    (row,) = (
        row for row in settings.brand_toml(ROOT).splitlines() if row.startswith("| `formats`")
    )
    assert "(optional)" in row and "| A list" in row


def test_a_new_key_of_brand_toml_needs_a_description(monkeypatch):
    read = brand.read_brand

    def read_more(top, directory):
        top.table("urls").string("forum", default="")
        return read(top, directory)

    monkeypatch.setattr(brand, "read_brand", read_more)
    with pytest.raises(GenerateError, match=r"urls\.forum of brand\.toml has no description"):
        settings.brand_toml(ROOT)


@pytest.mark.costly
def test_a_new_route_needs_a_description(tmp_path):
    (tmp_path / "services/fleet").mkdir(parents=True)
    source = 'def show(): ...\nRoute("GET", "new", Role.VIEWER, show)'
    (tmp_path / "services/fleet/new.py").write_text(source)
    with pytest.raises(GenerateError, match="GET new has no description"):
        routes.routes(tmp_path)


def test_a_new_kind_of_file_needs_a_description(monkeypatch):
    monkeypatch.delitem(releases._PURPOSES, "loader")
    with pytest.raises(GenerateError, match="loader has no description"):
        releases.artifact_list(ROOT)


def test_a_recorded_result_replaces_its_run_and_reaches_the_pages(tmp_path):
    file = tmp_path / "results.json"
    file.write_text("[]")
    results.record(file, "Image", "bench image", "commit a", [Row("size", 1, "MB")])
    results.record(file, "Other", "bench other", "commit a", [Row("time", 3, "s")])
    results.record(file, "ignored", "bench image", "commit b", [Row("size", 2, "MB")])
    runs = results.load(file)
    assert [(run.title, run.source) for run in runs] == [
        ("Image", "commit b"),
        ("Other", "commit a"),
    ]
    assert "CPUs" in runs[0].host
    assert "| size | 2.0 MB |" in figures.measurements(runs)
    quote = '[{}](../measured.md#image "{}")'
    current = figures.with_current_figures("a.md", quote.format("1 MB", "size"), runs)
    assert current == quote.format("2.0 MB", "size")
    with pytest.raises(GenerateError, match="recorded 0 times"):
        figures.with_current_figures("a.md", quote.format("1 MB", "invented"), runs)


@pytest.mark.parametrize(
    ("title", "shown"),
    [("a", "1,530 kB"), ("b", "789 kB"), ("a + b", "2.3 MB"), ("note of b", "theirs: 9 kB")],
)
def test_a_page_can_quote_three_digits_a_sum_or_a_note(title, shown):
    rows = (results.Figure("a", "1532.7 kB"), results.Figure("b", "789.3 kB", "theirs: 9 kB"))
    link = f'(benchmarks.md "{title}")'
    runs = [results.Run("", "", "", "", rows)]
    assert figures.with_current_figures("a.md", f"[]{link}", runs) == f"[{shown}]{link}"


@pytest.mark.parametrize(
    ("row", "shown"),
    [
        (ratio_row("a", (1.28, 1.82, 1.3), (1, 1, 1), None), "1.3 to 1.8 times as long"),
        (median_row("a", (13.3, 12.9, 13.4), "s"), "13 s"),
        (median_row("a", (118.6, 121.2), "MiB"), "119 to 121 MiB"),
        (median_row("a", (-0.9, 1.0, 1.8), "s"), "-0.9 to 1.8 s"),
        (Row("a", 3264, "ms"), "3,300 ms"),
    ],
)
def test_a_page_quotes_a_range_where_the_rounded_repeats_differ(tmp_path, row, shown):
    file, link = tmp_path / "results.json", '(benchmarks.md "a")'
    file.write_text("[]")
    results.record(file, "Image", "bench image", "commit a", [row])
    runs = results.load(file)
    assert figures.with_current_figures("a.md", f"[]{link}", runs) == f"[{shown}]{link}"
    assert f"| {shown} |" in figures.measurements(runs)


def test_a_command_in_a_note_is_not_taken_for_a_rate():
    rows = (results.Figure("a", "1 s", "`./strake build`"),)
    assert "| `./strake build` |" in figures.measurements([results.Run("", "", "", "", rows)])


def test_only_a_table_from_another_run_names_its_commit():
    rows = (results.Figure("a", "1 s"),)
    runs = [results.Run("", "", "2 CPUs", f"commit {name}", rows) for name in "aab"]
    page = figures.measurements(runs)
    assert (page.count("commit a"), page.count("commit b")) == (1, 1)


def test_the_page_has_no_limits_or_targets(tmp_path):
    file = tmp_path / "results.json"
    file.write_text("[]")
    rows = [Row("memory", 85, "MiB", 95, target=80), Row("time", 3, "s", note="a; limit 4 s")]
    results.record(file, "Image", "bench image", "commit a", rows)
    assert figures.measurements(results.load(file)).splitlines()[-4:] == [
        "| Measurement | Value | Note |",
        "| --- | --- | --- |",
        "| memory | 85.0 MiB |  |",
        "| time | 3.0 s | a |",
    ]


def test_a_new_result_keeps_the_description_of_the_method(tmp_path):
    file = tmp_path / "results.json"
    file.write_text("[]")
    results.record(file, "Image", "bench image", "commit a", [])
    file.write_text(file.read_text().replace('"method": ""', '"method": "Three rounds."'))
    results.record(file, "Image", "bench image", "commit b", [])
    assert results.load(file)[0].method == "Three rounds."


@pytest.mark.parametrize("text", ["", "{", "[1]", '[{"figures": []}]'])
def test_damaged_results_are_an_error(tmp_path, text):
    (tmp_path / "results.json").write_text(text)
    with pytest.raises(results.ResultsError):
        results.load(tmp_path / "results.json")
