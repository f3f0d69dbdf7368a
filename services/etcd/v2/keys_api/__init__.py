"""`/v2/keys` over HTTP, with the statuses, headers and documents of etcd 3.4.

The parts, from top to bottom:

    handler     `KeysApi`, which takes a request through the permission check to the store
    watches     long polls and streams
    parameters  the validation of a request's parameters
    form        forms and query strings, as Go parses them
    documents   events and errors as JSON
    metrics     the `etcd_http_*` metrics

Reads and writes use callbacks instead of tasks, because a task would cost more than the request.
"""
