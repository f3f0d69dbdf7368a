"""Outgoing HTTP and HTTPS. It needs only the standard library, because build steps use it.

The parts, from top to bottom:

    download, body  a large file, with retries, resumption and byte ranges; undoing encodings
    client          one request to any URL, with logins and redirects. Most callers need only this
    route, proxies, socks
                    the connection, direct or through a proxy
    reloading_tls   a client's TLS context that follows renewed certificates and a changed CA bundle
    pacing          the lowest and the highest rate of a transfer
    errors          the failures, with hints. No message contains a login or a query
    tls             the context of every outgoing TLS connection
    http1           requests and responses on a connection that the caller owns, such as a Unix
                    socket, an SSH tunnel or an asyncio stream; logins and proxy tunnels. It is
                    independent of the rest, and quick to import

Keep this file free of imports.
"""
