"""The server, as foreign clients and gear's own client see it."""

import http.client
import json
import socket
import threading
import time
from contextlib import closing
from types import SimpleNamespace

import pytest

from services.containers.api import jobs, server
from services.containers.api.errors import ApiError, Conflict, Invalid, NotFound, Unreachable
from services.containers.api.messages import Request, Response, new_request_id
from services.containers.api.programs import output_of
from services.containers.api.testkit import route, serving
from services.containers.client import http_transport

STREAM = {"Accept": "text/plain;stream=true"}
state = SimpleNamespace()


@pytest.fixture(autouse=True)
def _reset():
    vars(state).update(runs=0, release=threading.Event(), closed=threading.Event())
    yield
    state.release.set()


def job(request):
    state.runs += 1
    request.progress("first")
    if request.flag("wait"):
        assert state.release.wait(30)
    request.progress("second")
    if request.flag("fail"):
        raise NotFound("it is missing", "look", command="ls")
    return Response(request.json() or None, headers={"X-Portmapping": "80:8080\r\nX-Evil: 1"})


def endless(request):
    def stream():
        try:
            yield b"line\n"
            while not state.release.wait(0.01):
                yield b""
        finally:
            state.closed.set()

    return Response(stream=stream())


def upload(request):
    if request.flag("refuse"):
        raise Conflict("it exists")
    size = sum(map(len, request.upload))
    state.runs += 1
    return Response({"Size": size})


TABLE = [
    route("PUT", "/job", job),
    route("PUT", "/started", lambda request: Response({"A": 1}, "a\n", prefer_text=True)),
    route("GET", "/both", lambda request: Response({"A": 1}, "a\n", request.flag("text"))),
    route("GET", "/defect", lambda request: 1 / 0),
    route("GET", "/endless", endless),
    route("GET", "/run", lambda r: Response(stream=output_of(["sh", "-c", r.query["script"]]))),
    route("PUT", "/upload", upload, upload=True),
]


@pytest.fixture(scope="module")
def running(tmp_path_factory):
    with serving(tmp_path_factory.mktemp("api"), TABLE) as running:
        yield running


def begin(running, method, path, body=None, headers=None):
    connection = http.client.HTTPConnection("gear")
    connection.sock = running.connect()
    connection.request(method, path, body, headers or {})
    return connection


def call(running, *arguments, **options):
    with closing(begin(running, *arguments, **options)) as connection:
        response = connection.getresponse()
        return response.status, response.read()


def send(running, *arguments, **options):
    with closing(running.transport()) as transport:
        return transport.send(Request(*arguments, **options))


@pytest.mark.parametrize(
    ("path", "headers", "body"),
    [
        ("/both", {"Accept": "*/*"}, b'{"A": 1}\n'),
        ("/both", {"Accept": "text/plain"}, b"a\n"),
        ("/both", {"Accept": "application/json", "X-Accept": "text/plain"}, b"a\n"),
        ("/both?text=1", {}, b"a\n"),
        ("/both?text=1", {"Accept": "application/json"}, b'{"A": 1}\n'),
    ],
)
def test_the_client_chooses_the_form(running, path, headers, body):
    assert call(running, "GET", path, headers=headers) == (200, body)


def test_geards_statuses_and_headers(running):
    with closing(begin(running, "PUT", "/job", headers={"X-Request-Id": "A" * 22})) as connection:
        response = connection.getresponse()
        assert (response.status, response.headers["X-Request-Id"]) == (204, "0" * 32)
        assert response.headers["X-Portmapping"].startswith("80:8080")
        assert "X-Evil" not in response.headers
    assert call(running, "PUT", "/job", headers=STREAM) == (202, b"first\nsecond\n")
    for accept, expected in {
        "*/*": (204, b""),
        "application/json; stream=true": (202, b"a\n"),
        "application/json": (200, b'{"A": 1}\n'),
    }.items():
        assert call(running, "PUT", "/started", headers={"Accept": accept}) == expected
    status, body = call(running, "PUT", "/job?fail")
    assert status == 404
    assert json.loads(body) == {"Message": "it is missing", "Hint": "look", "Command": "ls"}


def test_a_failure_after_the_status_fails_the_transfer(running):
    with pytest.raises(http.client.IncompleteRead) as error:
        call(running, "PUT", "/job?fail", headers=STREAM)
    assert b"error: it is missing" in error.value.partial


@pytest.mark.parametrize(
    ("text", "status"),
    [
        (b"GET /nothing HTTP/1.1\r\n\r\n", 404),
        (b"GET /job HTTP/1.1\r\n\r\n", 405),
        (b"GET /defect HTTP/1.1\r\n\r\n", 500),
        (b"GET /both HTTP/1.1\r\nOrigin: https://example.org\r\n\r\n", 403),
        (b"GET /\x1b HTTP/1.1\r\n\r\n", 400),
        (b"nonsense\r\n\r\n", 400),
        (b"GET /" + b"a" * 70_000 + b" HTTP/1.1\r\n\r\n", 414),
        (b"GET /both HTTP/1.1\r\n" + b"A: b\r\n" * 200 + b"\r\n", 431),
        (b"PUT /job HTTP/1.1\r\nX-Request-Id: ../x\r\n\r\n", 400),
        (b"PUT /job HTTP/1.1\r\nContent-Length: -1\r\n\r\n", 400),
        (b"PUT /job HTTP/1.1\r\nContent-Length: 9\r\n\r\n{}", 400),
        (b"PUT /job HTTP/1.1\r\nContent-Length: 2\r\nTransfer-Encoding: chunked\r\n\r\n{}", 400),
        (b"PUT /job HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n", 400),
        (b"PUT /job HTTP/1.1\r\nContent-Length: 2000000\r\n\r\n" + b" " * 2_000_000, 413),
    ],
    ids=lambda value: value if isinstance(value, int) else repr(value[:50]),
)
def test_bad_requests_get_an_error_and_start_nothing(running, text, status):
    with running.connect() as connection, connection.makefile("rb") as answer:
        connection.sendall(text)
        connection.shutdown(socket.SHUT_WR)
        head, _, body = answer.read().partition(b"\r\n\r\n")
    assert int(head.split()[1]) == status
    assert json.loads(body)["Message"] and state.runs == 0


def test_a_chunked_body(running):
    assert call(running, "PUT", "/job", iter([b'{"A"', b": 1}"])) == (200, b'{"A": 1}\n')


def test_a_job_survives_its_client_and_a_retry_joins_it(running):
    headers = STREAM | {"X-Request-Id": new_request_id()}
    with closing(begin(running, "PUT", "/job?wait", b'{"A": 1}', headers)) as first:
        assert first.getresponse().readline() == b"first\n"
    assert call(running, "PUT", "/job?wait", b'{"A": 2}', headers)[0] == 409
    with closing(begin(running, "PUT", "/job?wait", b'{"A": 1}', headers)) as second:
        response = second.getresponse()
        state.release.set()
        assert response.read() == b'first\nsecond\n{"A": 1}\n'
    assert (
        call(running, "PUT", "/job?wait", b'{"A": 1}', headers)[1] == b'first\nsecond\n{"A": 1}\n'
    )
    assert call(running, "PUT", "/job?wait", b'{"A": 2}', headers)[0] == 409
    assert state.runs == 1


def test_the_server_stays_for_a_job_and_the_next_server_has_the_result(tmp_path):
    headers = STREAM | {"X-Request-Id": new_request_id()}
    with serving(tmp_path, TABLE, idle_s=0.1) as first:
        with closing(begin(first, "PUT", "/job?wait&fail", headers=headers)) as connection:
            connection.getresponse().close()
        first.thread.join(1.5)
        assert first.thread.is_alive()
        state.release.set()
        first.thread.join(30)
        assert not first.thread.is_alive()
    with serving(tmp_path, TABLE) as second:
        del headers["Accept"]
        assert call(second, "PUT", "/job?wait&fail", headers=headers)[0] == 404
    assert state.runs == 1


def test_an_open_connection_and_a_stop_both_wait(tmp_path):
    with (
        serving(tmp_path, TABLE, idle_s=0.1) as running,
        closing(begin(running, "GET", "/both")) as connection,
    ):
        connection.getresponse().read()
        running.thread.join(0.5)
        connection.request("PUT", "/job?wait", headers=STREAM)
        response = connection.getresponse()
        running.server.stop()
        running.thread.join(0.3)
        assert running.thread.is_alive()
        state.release.set()
        assert response.read() == b"first\nsecond\n"


def test_a_job_whose_server_was_killed_runs_again_and_old_results_go(tmp_path, monkeypatch):
    monkeypatch.setattr(jobs, "KEPT_RESULTS", 2)
    request = Request("PUT", "/job")
    for name in ("a", "b", "c", request.id):
        (tmp_path / name).write_text('{"Fingerpr')
    started, _ = jobs.Jobs(job, tmp_path).submit(request, "test")
    started.wait(30)
    assert started.result["Status"] == 200 and len(list(tmp_path.iterdir())) == 3


def test_limits(running, monkeypatch):
    monkeypatch.setattr(jobs, "MAX_JOBS", 1)
    with closing(begin(running, "PUT", "/job?wait", headers=STREAM)) as connection:
        response = connection.getresponse()
        assert call(running, "PUT", "/job")[0] == 503
        assert call(running, "GET", "/both")[0] == 200
        monkeypatch.setattr(server, "MAX_CONNECTIONS", 1)
        assert call(running, "GET", "/both")[0] == 503
        state.release.set()
        response.read()


def test_a_silent_stream_ends_when_its_client_leaves(running):
    with closing(send(running, "GET", "/endless").stream) as stream:
        assert next(stream) == b"line\n"
    assert state.closed.wait(30)


def test_a_failing_program_is_never_a_success(running):
    assert call(running, "GET", "/run?script=exit+3")[0] == 500
    stream = send(running, "GET", "/run", {"script": "echo a; echo why >&2; exit 3"}).stream
    assert next(stream) == b"a\n"
    with pytest.raises(ApiError, match="why"):
        list(stream)


def test_the_client_gets_everything_over_one_connection(running):
    connections, lines = [], []

    def connect():
        connections.append(running.connect())
        return connections[-1]

    with closing(http_transport.HttpTransport(connect, "one: ")) as transport:
        assert transport.send(Request("GET", "/both")) == Response({"A": 1}, "a\n")
        stream = transport.send(Request("GET", "/run", {"script": "seq 99999"})).stream
        assert b"".join(stream).endswith(b"\n99999\n")
        with pytest.raises(NotFound) as error:
            transport.send(Request("PUT", "/job", {"fail": "1"}, progress=lines.append))
        chunks = [b"x" * 500_000, b"", b"y"]
        assert transport.send(Request("PUT", "/upload", upload=chunks)).data == {"Size": 500_001}
    assert error.value.render() == "error: one: it is missing\nhint: look: ls"
    assert (lines, len(connections)) == (["first", "second"], 1)


def test_the_client_reconnects_and_shows_no_line_twice(running):
    connections, lines = [], []

    def connect():
        connections.append(running.connect())
        if len(connections) == 2:
            threading.Timer(0.1, state.release.set).start()
        return connections[-1]

    def progress(line):
        lines.append(line)
        if line == "first":
            connections[0].shutdown(socket.SHUT_RDWR)

    with closing(http_transport.HttpTransport(connect)) as transport:
        transport.send(Request("PUT", "/job", {"wait": "1"}, progress=progress))
    assert (lines, state.runs, len(connections)) == (["first", "second"], 1, 2)


def test_the_client_gives_up_without_claiming_a_result(monkeypatch):
    monkeypatch.setattr(http_transport, "RETRY_DELAYS_S", (0, 0))

    def connect():
        ours, theirs = socket.socketpair()
        theirs.close()
        return ours

    with pytest.raises(Unreachable, match="was lost") as error:
        http_transport.HttpTransport(connect).send(Request("PUT", "/job"))
    assert "may still be made" in error.value.hint


def test_an_upload_that_is_refused_or_whose_source_fails(running):
    with pytest.raises(Conflict, match="it exists"):
        send(running, "PUT", "/upload", {"refuse": "1"}, upload=[b"x" * 1_000_000] * 5)

    def source():
        yield b"x"
        raise Invalid("the source failed")

    with pytest.raises(Invalid, match=r"^the source failed$"):
        send(running, "PUT", "/upload", upload=source())
    assert state.runs == 0


def test_reads_are_fast(running):
    def timed(transport):
        started = time.perf_counter()
        transport.send(Request("GET", "/both"))
        return time.perf_counter() - started

    with closing(running.transport()) as transport:
        assert min(timed(transport) for _ in range(50)) < 0.010
