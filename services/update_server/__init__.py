"""The update server: it decides which machines take which signed release, and when.

The model is CoreUpdate's. An application has packages, channels and groups, and a machine names its
group as Omaha's `track`. All state is in the database, so any number of replicas can share one.

The layers, from top to bottom:

    ctl, simulate        `updateservicectl`, and its simulated machines
    serve, app, options  the program: its process, its parts put together, and its flags
    maintenance          its commands `backup`, `restore` and `move`
    data_dir, health     the guard against a lost database; `/healthz`
    api, web             the REST API and the web interface
    checks, repository   the Omaha endpoint with its background work; the releases that TUF signed
    auth, locks          tokens and roles; the FleetLock endpoints
    context, store       what a running server shares; the schema, migrations and transactions
    policy               the decisions, without I/O
    model, errors        the records and the exceptions
"""
