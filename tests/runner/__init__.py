"""Choose and run the tests of `./pants test` and `./strake presubmit`.

The parts, from top to bottom:

    pants_tiers       runs `./pants test`, limited to a tier for whole directories
    presubmit         chooses the tests of one change
    specs             the directories and files that the arguments of Pants name
    package_prefetch  fetches the tests' packages that only the snapshot archive has
    unit_programs     unpacks the locked programs of unit tests
    junit_summary     summarizes the JUnit reports of a test run

`release.workflows.qualify.table` reads the table of checks, which assigns the tiers.
"""
