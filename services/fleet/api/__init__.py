"""fleet's HTTP API, on a Unix socket and TCP.

`handler.Api` answers requests by asking a `cluster.Cluster`; `server` has the sockets. `access`
says who may do what, `web_page` shows the cluster in a browser, and `journal_relay` fetches what
units log. `registry_cluster` is the cluster as the registry has it; `memory_cluster` is one without
machines, and `python -m services.fleet.api` serves one, to try clients with.
"""
