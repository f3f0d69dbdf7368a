"""`etcdutl`: offline tools for snapshot files and data directories.

    python -m services.etcd.utl snapshot status FILE
    python -m services.etcd.utl snapshot restore FILE --data-dir NEW
    python -m services.etcd.utl snapshot save FILE --data-dir D
    python -m services.etcd.utl backup --data-dir D --backup-dir NEW
    python -m services.etcd.utl verify --data-dir D
    python -m services.etcd.utl dump --data-dir D

`snapshot status` and `restore` have upstream's flags and output. They also restore snapshots of
upstream etcd, which is how an existing cluster is migrated. `verify` and `dump` read only this
server's data directory format. The member must be stopped: `restore`, `verify` and `dump` refuse a
directory that is in use. `snapshot save` and `backup` also read that of a running member.

`__main__` parses the command line, `commands` is the table of commands, and `services.etcd.offline`
does the work.
"""
