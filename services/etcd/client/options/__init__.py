"""The settings of the `etcd` server, for the server itself and for programs that inspect them.

Nothing here loads gRPC. The layers, from top to bottom:

    local, rules   how to reach the server on this machine; which settings it rejects
    legacy         the settings and defaults of etcd 0.4 and etcd 2
    sources        the command line, `ETCD_*` variables and the config file
    table          the name, default, type and help of each option
    feature_gates  the value of `--feature-gates`
"""
