"""The gRPC services of the etcd v3 API, and their JSON gateway.

- `kv`, `watch`, `lease`, `cluster`, `auth`, `maintenance`: etcd's core services.
- `lock`, `election`: the Lock and Election services. `recipes` holds their shared key operations.
- `health`, `reflection`: gRPC health checking and server reflection.
- `service_base`: authentication, admission checks, proposals and response headers.
- `calls`, `require_leader`: the interface of streaming calls, and their `hasleader` option.
- `method_table`: the table of all methods and their HTTP routes.
- `strict_methods`: who may call which of them under `--strict-cert-auth`.
- `gateway`, `gateway_websocket`: the JSON gateway. `json_values` converts its requests, and
  `json_syntax` produces upstream's error messages for invalid JSON.

A server needs only `method_table` and the gateway modules:

    services = Services(backend)
    Server(MethodTable(services.methods()), http=…)      # Gateway(…).handle for /v3/…
"""
