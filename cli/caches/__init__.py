"""What `./strake` keeps in the user's cache in order to run from the source tree.

The parts, from top to bottom:

    compiled         mypyc-compiled modules for an etcd server that runs from the source tree
    protos           generated protobuf modules for programs that run from the source tree
    scratch_cleanup  removal of scratch directories that killed build steps left behind
"""
