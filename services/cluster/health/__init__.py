"""Whatever stops the cluster's writes or its scheduling, with the cause and the next step.

The parts, from top to bottom:

    feature    runs the survey and the diagnosis in every fleetd. It logs the problems, posts them
               for the login message, and serves them to `fleetctl health` and the lists
    conflicts  looks for clones, and for members from before a restore
    notices    tells the cluster of this machine's wrong clock or duplicate ID
    diagnosis  turns facts into problems, without I/O
    survey     asks each etcd member about itself, which needs no quorum
"""
