import asyncio
import itertools
import re
import time

import pytest

from services.lib import omaha
from tests.bench.update_server_load import NEW, LoadError, Machines


def run(load, answer, status=200, **options):
    """Run a load against a server whose update checks `answer` decides."""
    requests, connections = [], []

    async def serve(reader, writer):
        connections.append(writer)
        try:
            while True:
                head = await reader.readuntil(b"\r\n\r\n")
                length = int(re.search(rb"Content-Length: (\d+)", head)[1])
                (app,) = omaha.parse_request(await reader.readexactly(length)).apps
                requests.append(app)
                response = omaha.Response((omaha.AppResponse.to(app, answer(len(requests))),))
                body = omaha.render_response(response)
                writer.write(b"HTTP/1.1 %d X\r\ncontent-length: %d\r\n\r\n" % (status, len(body)))
                writer.write(body)
        except asyncio.IncompleteReadError:
            writer.close()

    async def main():
        async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
            return await load(Machines(server.sockets[0].getsockname()[1], **options))

    return asyncio.run(main()), requests, len(connections)


def test_an_offered_update_is_reported_and_every_request_can_have_its_own_connection():
    async def load(machines):
        await machines.pace(iter([7]), 100, 0.01)
        return await machines.flood(iter([7]), 1, 60)

    def answer(number):
        return omaha.UpdateCheck(NEW if number == 1 else "")

    checks, requests, connections = run(load, answer, keep_alive=False)
    kinds = [event.kind for app in requests for event in app.events]
    assert kinds == ["downloading", "downloaded", "installed", "complete"]
    assert (checks, connections, requests[-1].version) == (1, 6, NEW)


def test_a_stall_counts_for_all_checks_that_were_due_during_it():
    def answer(number):
        time.sleep(0.3 if number == 1 else 0)

    latencies, _, _ = run(lambda machines: machines.pace(itertools.count(), 100, 0.1), answer)
    assert len(latencies) == 10
    assert min(latencies) > 0.2


def test_a_refusal_is_not_counted_as_a_check():
    with pytest.raises(ExceptionGroup) as raised:
        run(lambda machines: machines.flood(iter([1]), 1, 60), lambda _: None, status=503)
    assert raised.group_contains(LoadError, match="503")
