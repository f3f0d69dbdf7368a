"""Support for tests and benchmarks.

`programs`, `browser` and `npm` provide third-party programs from locked packages. `ports` reserves
TCP ports on loopback. `servers` runs a server in a thread. `report` summarizes the JUnit reports of
a test run. `time_limit` and `no_skips` are the pytest plugins that apply to every test.
"""
