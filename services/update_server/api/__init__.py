"""The REST API under `/api/v1`, its OpenAPI document, the metrics and the webhooks.

Each module with routes also has the models of its kind of object. A route checks the caller's role
before it looks anything up, and commits a change together with its audit entry.

The parts, from top to bottom:

    app              `install`, which adds the routes to a server
    metrics          Prometheus metrics
    groups           groups, with their policies and their current figures
    machines         machines, their timelines, and the updates that operators order for them
    webhooks         the URLs to which the server posts audit entries
    statistics       counts of machines: by version, over time, by the cause of a failure and by
                     reason to wait
    users            tokens and their users
    audit_log        reading the audit log
    catalog          applications, and their packages and channels
    locks            the reboot locks as operators see them
    rollouts         rollouts: starting them, steering them, and their progress
    sessions         logging in from a browser, with a token or through OpenID Connect
    vulnerabilities  the known vulnerabilities of the machines' releases, from the repository's
                     advisories
    access           what every route starts from: the authenticated caller, and what the caller can
                     see
    delivery         sends the queued deliveries to their webhooks, at least once and in order
    exports          exports as CSV (RFC 4180) or as a JSON array, streamed in batches
    flags            the server's flags for logins and metrics
    routing          what all routes have in common: limits on requests, the shape of lists, and
                     errors as JSON
"""
