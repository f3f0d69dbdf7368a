from email.utils import formatdate

import pytest

from services.lib.transport.http1_response import _date_line, response_head


def test_the_date_has_the_format_of_rfc_9110():
    for second in range(0, 2**31, 9_999_991):
        assert _date_line(second) == f"Date: {formatdate(second, usegmt=True)}\r\n"


def test_a_head_owes_nothing_to_the_one_before():
    def lines(*headers):
        return response_head("1.1", 200, headers, "").decode().split("\r\n")[1:-3]

    assert lines(("x-b", "1"), ("x-a", "1")) == ["X-A: 1", "X-B: 1"]
    assert lines(("x-b", "2"), ("x-a", "1")) == ["X-A: 1", "X-B: 2"]
    assert lines(("x-c", "2")) == ["X-C: 2"]
    assert lines(("x-c", "2"), ("x-a", "1")) == ["X-A: 1", "X-C: 2"]
    with pytest.raises(ValueError, match="invalid characters"):
        lines(("x-c", "2\r\nx-d: 3"))
