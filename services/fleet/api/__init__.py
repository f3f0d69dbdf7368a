"""fleet's HTTP API v1, served on a Unix socket and on TCP.

The parts, from top to bottom:

    handler                        combines the routes for a backend
    unit_routes, machine_routes, monitoring_routes
                                   the routes
    gates                          decides who may use a route, by the roles in `access` or the
                                   users of a secure cluster
    router                         dispatches requests to handlers
    discovery, pagination, schema  the wire format
    registry_backend               the production backend
    goal_backend                   its part that stores drains, updates and rebalancing
    events, journal_relay          its event stream; journals from other machines
    memory_backend                 a fake backend. `python -m services.fleet.api` serves it for
                                   trying clients
    inprocess, server              run a server in a background thread; open the sockets
    routes                         the types that handlers use
    web_page                       the read-only dashboard
    causes                         explains why a unit is not running
    access                         role-based access control by bearer token or client certificate
    backend                        the backend interface of the API, and the types that it exchanges
"""
