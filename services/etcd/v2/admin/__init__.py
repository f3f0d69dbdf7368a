"""The v2 API apart from keys, and the permission checks for keys.

The parts, from top to bottom:

    api          the router of /v2/stats and of the endpoints below
    members      /v2/members and /v2/machines
    metrics      the figures of /v2/stats/store for Prometheus
    auth_switch  /v2/auth/enable
    users        /v2/auth/users
    roles        /v2/auth/roles
    changes      a series of auth entries that is undone if one of them is refused
    credentials  who sent a request: Basic authentication and client certificates
    access       what a caller may do with keys
    patterns     the conversion between v2's key patterns and v3's permissions
    documents    JSON request bodies, decoded as Go does
    errors       the error that becomes a `{"message": ...}` response

There is one set of users and roles, that of `services.etcd.auth`. docs/reference/etcd-v2.md
describes the behaviour, and where it is stricter than upstream's.
"""
