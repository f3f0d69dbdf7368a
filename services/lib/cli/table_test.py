from services.lib.cli.table import format_table, table_lines, table_row

ROWS = [("NAME", "N", "NOTE"), ("12345678", 10, "")]


def test_spaces():
    assert format_table(ROWS) == "NAME      N   NOTE\n12345678  10"


def test_tabs():
    assert table_lines(ROWS, tabs=True) == ["NAME\t\tN\tNOTE", "12345678\t10\t"]


def test_no_rows():
    assert table_lines([]) == table_lines([], tabs=True) == []


def test_a_cell_cannot_forge_a_row():
    assert table_lines([("é\n\x1b[2J", "b")]) == ["é\\n\\x1b[2J  b"]


def test_columns_can_have_a_least_width_and_be_aligned_to_the_right():
    rows = [("a", 1, "x"), ("b", 1000, "")]
    assert table_lines(rows, min_widths=(3, 2), right=(1,)) == ["a       1  x", "b    1000"]
    assert table_lines([], min_widths=(3, 2), right=(1,)) == []
    assert table_row(("too long", 1, "x"), (3, 2), gap=1) == "too long 1  x"
