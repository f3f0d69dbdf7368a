"""A vulnerability goes from a feed to a fixed machine, through a hotfix of stable.

The parts, from top to bottom:

    scenario  the steps, and what each must show
    machine   the rebuilder, and the machine that requires it
    vendor    the vendor's clone, key service and bucket, and a record of the finished steps
    fix       the vulnerable package, its entry in the feed, and the package that fixes it
"""
