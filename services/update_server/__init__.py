"""The update server: it decides which machines take which signed release, and when.

The model is CoreUpdate's. An application has packages, channels and groups, and a machine names its
group as Omaha's `track`. All state is in the database, so any number of replicas can share one.

A rollout takes one version to a group. Each of its stages covers a larger *share* of the group,
such as 10 %, and ends when enough machines have *soaked*: they were heard from after running the
version for the stage's soak time. A *ramp* has no stages, and its share grows steadily. Each
*variant*, a flavor of x86-64 or another architecture, goes through the stages on its own.

A *grant* is the permission for one machine to update. An *order* is an operator's instruction to
install a version on one machine, whatever its group's rollout does.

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
