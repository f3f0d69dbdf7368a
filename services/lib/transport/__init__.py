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

A *tick* follows the reading of the sockets: it runs the batched handlers, and writes the output.

The parts, from top to bottom:

    server                     accepts connections
    link, sniff                move the bytes of one socket; detect the protocol
    tls, certificate_names     TLS
    connection, http1_session  the state machines of HTTP/2 and HTTP/1.1, which do no I/O
    router                     maps each HTTP/2 request to a subclass of `Stream`
    stream_calls, calls        the subclasses for gRPC: `StreamCall` and `UnaryCall`
    http2_exchange             the subclass for plain HTTP: `HttpExchange`
    stream_context             the only way from a stream to its connection
    fuzz                       a mutation fuzzer for the server
    receive_windows, sender, flood_guard
                               a connection's inbound flow control, output and rate limits
    start_throttle             limits how many handlers start at once
    dispatch                   runs the batches of a tick, and then writes once per connection
    deadlines                  expires calls
    http1, http1_head, http1_response
                               the codec of HTTP/1.1
    grpc, websocket            the codecs of gRPC and WebSocket
    methods, http, call_stats  the application's interface: gRPC methods, HTTP messages and counters
    request_headers            validation of HTTP/2 request headers (RFC 9113, section 8)
    frames, hpack, hpack_table, huffman, huffman_table
                               the codec of HTTP/2
    streams, peer              the base class `Stream`; the description of a client
    incomplete_requests        limits what stalled clients hold in memory
    sockets                    binding of TCP and Unix sockets, separate from serving on them
    limits, errors             the bounds on a client's resources; status codes and exceptions
"""
