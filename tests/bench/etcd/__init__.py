"""Benchmarks of our etcd server against upstream etcd: `./strake bench etcd`.

The parts, from top to bottom:

    suite         the entry point, which selects and runs the benchmarks
    real_clients  transactions, paged lists and leases, alone and in the Kubernetes workload
    kubernetes    that workload
    light_client  its gRPC client
    compare       throughput, memory, restart and failover benchmarks, with their limits
    proxy         10 000 watchers behind grpc-proxy
    image         our server as the image carries it
    fanout        watch fan-out: many watches on one key
    load          one h2load run, with the servers' CPU time
    fill          bulk loading of keys
    certificate   a self-signed certificate for the TLS cases

Both servers run with the same flags on the same disk, and acknowledge writes after fdatasync. They
alternate in every round, so that background load affects both. The medians are compared.
"""
