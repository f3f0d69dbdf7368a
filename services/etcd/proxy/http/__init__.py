"""The proxy mode of `etcd`: `--proxy on|readonly`, and the fallback when discovery finds no place.

The proxy is not a member. It asks the members' peer URLs for their client URLs, and forwards each
request to one of those.

The parts, from top to bottom:

    serve        starts and stops the proxy
    membership   follows the cluster's members, and stores their peer URLs
    handler      serves HTTP requests: access rules, loop detection and the proxy's own routes
    grpc_relay   forwards gRPC calls
    forwarder    sends an HTTP request to the first endpoint that responds
    endpoints    tracks which client URLs are available
    connections  dials and pools HTTP/1.1 connections
    credentials  holds the certificate that the proxy presents to members
    read_only    lists the v3 calls that a read-only proxy allows
    metrics      declares the metrics

The discovery service uses `forwarder` for the cluster that stores its tokens.
"""
