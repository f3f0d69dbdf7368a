"""The etcd client of the Cluster page. The page reaches fleet directly, through its socket.

One process serves a page for as long as it is open.

The parts, from top to bottom:

    session      the protocol with the page: one JSON object a line, in both directions
    keys         lists keys as folders, and changes a key only if nobody else has changed it
                 meanwhile
    members      the health of an etcd cluster: its members, leader, alarms and latency
    permissions  the key ranges that a user may read
    settings     chooses the endpoints and credentials, with the same defaults as the machine's
                 etcdctl
    text         lossless conversion between etcd's bytes and the text that a browser can edit
"""
