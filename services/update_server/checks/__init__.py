"""The machines' path through the server, and the work that time causes.

The parts, from top to bottom:

    endpoint     HTTP and its limits
    batches      one transaction for all requests that arrived during the previous one
    ticker       moves rollouts along and notices silence
    retention    removes what is old
    messages     between Omaha's messages and the model
    transaction  what the transaction of a batch does
    admission    limits the rate of new machines
    rewind       repairs the times that a clock wrote while it was ahead
"""
