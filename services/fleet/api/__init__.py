"""fleet's HTTP API v1, served on a Unix socket and on TCP.

- `handler` routes requests to a backend that implements `cluster.Cluster`. `schema`, `pagination`
  and `discovery` define the wire format, and `access` does role-based authorization.
- `registry_cluster` is the production backend. It uses `events` for the event stream, and
  `journal_relay` to fetch journals from other machines. `moves` plans drains and rebalancing.
- `causes` words why a unit is not running.
- `memory_cluster` is a fake backend. `python -m services.fleet.api` serves it for trying clients.
- `server` opens the sockets, and `inprocess` runs a server in a background thread.
- `web_page` is the read-only dashboard.
"""
