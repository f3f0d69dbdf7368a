"""The plain display of progress."""

from services.lib.buildkit import Log, PlainProgress, Step, Task


def test_lines_are_whole_and_free_of_control_codes():
    lines = []
    progress = PlainProgress(lines.append)
    for event in (
        Step("waiting", "never started", None, None, False, ""),
        Step("a", "RUN make", 1.0, None, False, ""),
        Log("a", 1, b"gr\xc3"),
        Step("b", "COPY x", 1.0, 1.0, True, ""),
        Log("a", 1, b"\xbcn\r\n\x1b[31m10%\r99%\x1b[0m\nend"),
        Task("a", "fetch", 2000, 0, True),
        Step("a", "RUN make", 1.0, 3.5, False, ""),
        Step("a", "RUN make", 1.0, 3.5, False, ""),
    ):
        progress(event)
    assert lines == [
        "#1 RUN make",
        "#2 COPY x",
        "#2 CACHED",
        "#1 grün",
        "#1 99%",
        "#1 fetch 2.0 kB done",
        "#1 end",
        "#1 DONE 2.5s",
    ]
