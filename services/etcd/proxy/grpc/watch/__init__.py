"""Watch coalescing: all watchers of one key or range share one watcher on the cluster.

The parts, from top to bottom:

    service   serves a client's Watch stream: checks, creates and cancels its watchers
    hub       assigns watchers to feeds, and merges feeds
    progress  answers progress requests
    feeds     the proxy's own watchers on the cluster, and the streams that carry them
    client    a client's watchers, and the bounded queue of its responses
    batch     the events of one response, encoded once for all watchers

A watcher and a feed each know the first revision that they have not seen. One rule makes every
event arrive exactly once: a watcher is only ever attached to a feed that is not ahead of it, and
it skips what it has seen. Catching up, merging, failover and slow clients all follow from moving
watchers between feeds under that rule.
"""
