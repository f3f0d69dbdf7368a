"""The listeners of a member or a proxy, and what they serve beside the v3 and v2 APIs.

The parts, from top to bottom:

    client_ports                    the listening sockets and their servers
    tls, certificates               TLS contexts for clients and peers; self-signed certificates
    node_metrics, observed_metrics  the definitions of the Prometheus metrics
    http, debug_vars                /health, /livez, /readyz, /version, /metrics, /debug/vars
    http_access, path_redirect      CORS and the host whitelist; redirects to canonical paths
    v2_stats                        /v2/stats/self and /v2/stats/leader
    open_access                     the warning that other hosts need no credentials
"""
