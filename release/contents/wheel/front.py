"""Strake's services as a Python package.

`strake.etcd` is an etcd client, and `strake.buildkit` is a BuildKit client. Modules whose names
start with an underscore are private and may change. Use the `strake` command to run the programs in
them.
"""
