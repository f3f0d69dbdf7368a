"""Operations without a running member, for `etcdutl` and `etcdctl`.

The parts, from top to bottom:

    data_dir_backup  saves a data directory as a snapshot file, or as the directory of a new cluster
    restore          restores a snapshot into a new data directory
    inspect          verifies, defragments and dumps a data directory
    snapshot_file    reads and verifies snapshot files, which are bbolt databases
"""
