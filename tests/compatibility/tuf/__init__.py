"""Tests that the update client conforms to the TUF specification, for any repository layout.

`refresh_test`, `keys_test`, `delegations_test` and `files_test` run against an in-memory repository
(`simulated`). They cover the same behavior as the official conformance suite, except for the two
static repositories that it ships.

The official suite (github.com/theupdateframework/tuf-conformance) can also be run, with `client.py`
as the client under test. The suite is neither in this tree nor available as a lockable package, so
`./pants test` does not include it. `suite.py` runs it from a checkout:

    ./pants run tests/compatibility/tuf/suite.py -- DIR

The suite needs `faketime`. No test is expected to fail. At revision eec841c186f8 (17 August 2026),
113 of 113 tests pass, also with Debian 13's pyca/cryptography 43.0.0.

The parts, from top to bottom:

    suite      runs a checkout of the official TUF conformance suite against the update client
    client     the update client behind the command line that the TUF conformance suite expects
    simulated  an in-memory TUF repository with an arbitrary layout, and a client for it
"""
