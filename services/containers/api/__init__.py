"""geard's REST API: its messages, its routes, and the server.

A handler is a function from a `Request` to a `Response`. The command line calls handlers in its own
process when it runs as root. Everyone else reaches them through the server.

The parts, from top to bottom:

    server, tls            accept connections, over TCP only with mutual TLS
    session, request_body  read HTTP from one connection
    jobs                   runs each change as a job that a retried request can join
    replies, events        respond in the form that the client accepts; the form for gear's own
                           client
    routes                 maps methods and paths to handlers
    programs               connects a program's standard output or input to a stream of the API
    messages               `Request` and `Response`
    interrupts             keeps Ctrl-C from ending a handler halfway
    errors                 errors that carry an HTTP status
"""
