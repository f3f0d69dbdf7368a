"""The events of a running build, and their display as plain lines."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from services.lib.buildkit_api.control_pb2 import StatusResponse, Time
from services.lib.text.controls import terminal_line
from services.lib.text.sizes import format_size

_TASK_INTERVAL_S = 5.0
_MAX_LINE = 1 << 16


@dataclass(frozen=True, slots=True)
class Step:
    """The state of a step. It is sent again whenever it changes. Times are Unix times."""

    id: str
    name: str
    started: float | None
    completed: float | None
    cached: bool
    error: str


@dataclass(frozen=True, slots=True)
class Task:
    """The state of a part of a step, such as a download. Sizes are in bytes, or 0 if unknown."""

    step: str
    name: str
    current: int
    total: int
    done: bool


@dataclass(frozen=True, slots=True)
class Log:
    """Output of a step, which may end within a line. `stream` is 1 for stdout and 2 for stderr."""

    step: str
    stream: int
    data: bytes


@dataclass(frozen=True, slots=True)
class Notice:
    """A warning, for example about the Dockerfile."""

    text: str


Event = Step | Task | Log | Notice


def events(response: StatusResponse) -> Iterator[Event]:
    """Yield the events of a message, so that a step's output lies between its start and its end."""
    steps = [
        Step(
            v.digest, _text(v.name), _time(v.started), _time(v.completed), v.cached, _text(v.error)
        )
        for v in response.vertexes
    ]
    for step in steps:
        if step.completed is None:
            yield step
    for task in response.statuses:
        yield Task(
            task.vertex, _text(task.id), task.current, task.total, task.HasField("completed")
        )
    for log in response.logs:
        yield Log(log.vertex, log.stream, log.data)
    for warning in response.warnings:
        yield Notice(f"{_text(warning.summary)} {warning.url}".strip())
    yield from (step for step in steps if step.completed is not None)


def _text(data: bytes) -> str:
    return data.decode(errors="replace")


def _time(value: Time) -> float | None:
    return value.seconds + value.nanos / 1e9 if value.seconds else None


class Lines:
    """Assembles the output of steps into lines."""

    def __init__(self) -> None:
        self._partial: dict[tuple[str, int], bytes] = {}

    def feed(self, log: Log) -> list[str]:
        """Return the lines that this output completes."""
        key = (log.step, log.stream)
        *lines, rest = (self._partial.get(key, b"") + log.data).split(b"\n")
        if len(rest) > _MAX_LINE:
            lines = [*lines, rest]
            rest = b""
        self._partial[key] = rest
        return [terminal_line(_text(line)) for line in lines]

    def flush(self, step: str) -> list[str]:
        """Return the lines that a step has left incomplete."""
        rests = (self._partial.pop((step, stream), b"") for stream in (1, 2))
        return [terminal_line(_text(rest)) for rest in rests if rest]


class PlainProgress:
    """Passes events as lines to `write`. Each line starts with the number of its step."""

    def __init__(self, write: Callable[[str], object]) -> None:
        self._write = write
        self._lines = Lines()
        self._numbers: dict[str, int] = {}
        self._shown: set[tuple[str, ...]] = set()
        self._unfinished: set[str] = set()
        """The steps that have printed a line since their last DONE or CACHED."""
        self._task_times: dict[tuple[str, str], float] = {}

    def __call__(self, event: Event) -> None:
        match event:
            case Step() if event.started is not None:
                self._step(event)
            case Task():
                self._task(event)
            case Log():
                for line in self._lines.feed(event):
                    self._say(event.step, line)
            case Notice():
                self._write(f"warning: {terminal_line(event.text)}")

    def _step(self, step: Step) -> None:
        self._say_once(step.id, "name", step.name)
        if step.completed is None or step.started is None:
            return
        for line in self._lines.flush(step.id):
            self._say(step.id, line)
        if step.error:
            canceled = step.error.endswith("context canceled")
            self._say_once(step.id, "error", "CANCELED" if canceled else f"ERROR: {step.error}")
        else:
            outcome = "CACHED" if step.cached else f"DONE {step.completed - step.started:.1f}s"
            # A step can complete several times, for example before and after its download.
            if step.id in self._unfinished:
                self._say(step.id, outcome)
                self._unfinished.remove(step.id)

    def _task(self, task: Task) -> None:
        sizes = " / ".join(format_size(size) for size in (task.current, task.total) if size)
        text = f"{task.name} {sizes}".rstrip()
        key = (task.step, task.name)
        now = time.monotonic()
        if task.done:
            self._say_once(task.step, task.name, f"{text} done")
        elif now - self._task_times.setdefault(key, now) >= _TASK_INTERVAL_S:
            self._task_times[key] = now
            self._say(task.step, text)

    def _say_once(self, step: str, topic: str, text: str) -> None:
        if (step, topic) not in self._shown:
            self._shown.add((step, topic))
            self._say(step, text)

    def _say(self, step: str, text: str) -> None:
        number = self._numbers.setdefault(step, len(self._numbers) + 1)
        self._unfinished.add(step)
        self._write(f"#{number} {terminal_line(text)}")
