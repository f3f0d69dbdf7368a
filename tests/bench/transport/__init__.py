"""A unary gRPC throughput benchmark: `python -m tests.bench.transport`.

h2load sends put-sized messages to three echo servers in turn: `services.lib.transport`, grpcio's
asyncio server and a server built on the `h2` library. Each is a single process on uvloop (see
`servers`). The table shows the median calls per second. It also shows the server's CPU time per
call, which is less sensitive to background load.
"""
