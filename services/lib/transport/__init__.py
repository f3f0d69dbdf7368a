"""A gRPC, HTTP/2 and HTTP/1.1 server that serves all three on one port. etcd and fleet use it.

Declare the gRPC methods, pass them to a `Server` along with an HTTP handler, and listen:

    def put(calls: list[UnaryCall]) -> None:            # once per tick, with all new calls
        for call in calls:
            call.reply(PutResponse(...))                # now, or once the write is durable

    async def watch(call: StreamCall) -> None:
        async for request in call:
            await call.send(WatchResponse(...))

    table = MethodTable((
        Method("/etcdserverpb.KV/Put", Kind.BATCH, PutRequest.FromString,
               PutResponse.SerializeToString, put, malformed=(DecodeError,)),
        Method("/etcdserverpb.Watch/Watch", Kind.BIDI, ..., watch),
    ))
    server = Server(table, http=handler)
    await server.listen("127.0.0.1", 2379, tls=TlsConfig("server.crt", "server.key"))

The modules, from the socket up:

- Sockets: `server` accepts connections on the listeners that `sockets` binds. `link` moves the
  bytes of one socket. `sniff` detects the protocol. `tls` and `certificate_names` handle TLS, and
  `peer` describes the client. `incomplete_requests` limits what stalled clients hold in memory.
- Codecs: `frames`, `hpack`, `huffman`, `grpc`, `websocket`, and `http1` with `http1_head` and
  `http1_response`.
- Protocol state machines, which do no I/O: `http1_session` for HTTP/1.1 and `connection` for
  HTTP/2. A connection delegates output to `sender`, inbound flow control to `receive_windows` and
  rate limits to `flood_guard`.
- HTTP/2 streams: `router` maps each request to a subclass of `streams.Stream`. The subclasses are
  `calls.UnaryCall` and `stream_calls.StreamCall` for gRPC, and `http2_exchange.HttpExchange` for
  plain HTTP. Streams reach their connection only through `stream_context`.
- Scheduling: `dispatch` runs the batches of a tick and then writes once per connection. `deadlines`
  expires calls, and `start_throttle` limits how many handlers start at once.
- Application interface: `methods`, `http`, `errors`, `call_stats`, and `limits`, which bounds the
  resources that a client can use.
"""
