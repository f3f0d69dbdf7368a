"""pytest plugins and fixtures. Only test files may import them.

The parts, from top to bottom:

    healthy        fixtures for the tests that share one healthy machine
    updates        fixtures for the tests of updates: a newer release, its repository, and an
                   updated machine
    machines       fixtures for the boot tests: the built image, and machines that run it
    no_skips       fails every skipped test, because Pants would cache a skip as a success
    signals        restores the signal handlers after each test
    costly         keeps costly unit tests out of the change tier
    time_limit     gives every test a time limit
    unit_tests     runs unit tests without privileges, and with only locked programs
    cpu_time       records each test's CPU time in the JUnit report
    machine_hooks  pytest hooks for tests that run machines: time limits, console output in reports,
                   and a retry
    outputs        finds the files that an end-to-end test runs: built by Pants, or published in a
                   release
    source_tree    a working copy of the target `//:tree`, for tests that build in it
"""
