"""The echo servers under test. Each runs in its own process and sends its port to `ready`."""

import asyncio
from collections.abc import Callable
from functools import partial
from multiprocessing.connection import Connection
from typing import Any, cast

PATH = "/etcdserverpb.KV/Put"
_FOREVER = 3600.0


def serve_strake(ready: Connection, batched: bool = True) -> None:
    """Serve with `services.lib.transport`, using a batch handler or a coroutine per call."""
    import uvloop

    from services.lib.transport.calls import UnaryCall
    from services.lib.transport.methods import Kind, Method, MethodTable
    from services.lib.transport.server import Server

    def echo_all(calls: list[UnaryCall]) -> None:
        for call in calls:
            call.reply(call.request)

    async def echo(request: bytes, call: object) -> bytes:
        return request

    batch = Method(PATH, Kind.BATCH, bytes, bytes, echo_all)
    method = batch if batched else Method(PATH, Kind.UNARY, bytes, bytes, echo)

    async def main() -> None:
        server = Server(MethodTable((method,)))
        ready.send((await server.listen("127.0.0.1", 0))[1])
        await asyncio.sleep(_FOREVER)

    uvloop.run(main())


def serve_grpc_aio(ready: Connection) -> None:
    """Serve with grpcio's asyncio server."""
    import grpc
    import uvloop

    async def echo(request: bytes, context: object) -> bytes:
        return request

    async def main() -> None:
        server = grpc.aio.server()
        service, method = PATH.strip("/").split("/")
        handlers: dict[str, Any] = {method: grpc.unary_unary_rpc_method_handler(echo)}
        server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler(service, handlers),))
        ready.send(server.add_insecure_port("127.0.0.1:0"))
        await server.start()
        await asyncio.sleep(_FOREVER)

    uvloop.run(main())


def serve_h2(ready: Connection) -> None:
    """Serve with a minimal gRPC implementation on top of the `h2` library."""
    import uvloop
    from h2.config import H2Configuration
    from h2.connection import H2Connection
    from h2.events import ConnectionTerminated, DataReceived, StreamEnded

    class Peer(asyncio.Protocol):
        def connection_made(self, transport: asyncio.BaseTransport) -> None:
            self.transport = cast(asyncio.WriteTransport, transport)
            self.bodies: dict[int, bytes] = {}
            self.h2 = H2Connection(H2Configuration(client_side=False))
            self.h2.initiate_connection()
            self.h2.increment_flow_control_window(1 << 30)
            self.transport.write(self.h2.data_to_send())

        def data_received(self, data: bytes) -> None:
            events = self.h2.receive_data(data)
            if any(isinstance(event, ConnectionTerminated) for event in events):
                self.transport.close()
                return
            for event in events:
                if isinstance(event, DataReceived):
                    sid = event.stream_id
                    self.bodies[sid] = self.bodies.get(sid, b"") + event.data
                elif isinstance(event, StreamEnded):
                    self.respond(event.stream_id)
            self.transport.write(self.h2.data_to_send())

        def respond(self, sid: int) -> None:
            headers = [(":status", "200"), ("content-type", "application/grpc")]
            self.h2.send_headers(sid, headers)
            self.h2.send_data(sid, self.bodies.pop(sid))
            self.h2.send_headers(sid, [("grpc-status", "0")], end_stream=True)

    async def main() -> None:
        server = await asyncio.get_running_loop().create_server(Peer, "127.0.0.1", 0)
        ready.send(server.sockets[0].getsockname()[1])
        await asyncio.sleep(_FOREVER)

    uvloop.run(main())


SERVERS: dict[str, Callable[[Connection], None]] = {
    "strake": serve_strake,
    "strake, coroutines": partial(serve_strake, batched=False),
    "grpc.aio": serve_grpc_aio,
    "h2": serve_h2,
}
