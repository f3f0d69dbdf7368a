"""A Remote Execution API server that stores, caches and runs actions on one host.

The parts, from top to bottom:

    server       the gRPC services of a worker
    scheduler    the queue of a worker: each action runs once, however many clients ask for it
    runner       runs one action: stages its inputs, runs its command, and stores its outputs
    confine      the launcher of an action: run a command in its own namespaces, with no network
    credentials  a worker's TLS certificate, private key and bearer token, which are created on
                 first use
    storage      the content-addressable storage and the action cache, as files below one directory
"""
