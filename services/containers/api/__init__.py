"""geard's REST API: its messages, its routes, and the server.

A handler is a function from a `Request` to a `Response` (`messages`). `routes` maps methods and
paths to handlers. The command line calls them in its own process when it runs as root. Everyone
else reaches them through `server`, which accepts connections (over TCP only with `tls`). `session`
reads HTTP from one of them, runs each change as a job that a retried request can join (`jobs`),
and answers in the form that the client accepts (`replies`). `interrupts` keeps Ctrl-C from ending
a handler halfway.
"""
