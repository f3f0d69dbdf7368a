"""Remote execution of build steps over the Remote Execution API (REAPI), version 2.

The parts, from top to bottom:

    dispatch          what Pants runs in place of the step driver, with `./strake --remote URL`
    execution         sends an action to the server, follows its output, and retries it if the
                      worker is lost
    action            turns a step into a self-contained action, whose input tree has the step's
                      packages, a Python interpreter and `entry`
    worker            a server for a single host
    client, endpoint  the connection to a server, and its settings
    merkle            the input root of an action: a Merkle tree of `Directory` messages
    entry             the program that runs on a worker
    protocol          with `reapi.proto`, the part of the API that both sides use
    errors            the errors of remote execution
"""
