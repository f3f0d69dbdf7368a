"""The gRPC services of the etcd v3 API, and their JSON gateway.

The parts, from top to bottom:

    gateway, gateway_websocket  the JSON gateway
    method_table                the table of all methods and their HTTP routes
    lock, election, recipes     the Lock and Election services, and their shared key operations
    kv, watch, lease, cluster, auth, maintenance
                                etcd's core services
    health, reflection          gRPC health checking and server reflection
    range_responses             answers Range calls, and large ones in steps
    batched                     helpers for the methods whose calls arrive in batches
    calls, require_leader       the interface of streaming calls, and their `hasleader` option
    service_base                authentication, admission checks, proposals and response headers
    strict_methods              who may call which method under `--strict-cert-auth`
    json_values                 converts the gateway's requests
    json_responses              converts its responses
    json_schema                 the fields of messages, for those two
    json_syntax                 upstream's error messages for invalid JSON

A server needs only `method_table` and the gateway modules:

    services = Services(backend)
    Server(MethodTable(services.methods()), http=…)      # Gateway(…).handle for /v3/…
"""
