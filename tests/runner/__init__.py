"""Choose and run the tests of `./pants test` and `./strake presubmit`.

The parts, from top to bottom:

    presubmit_steps   runs the formatter, the linters and the tests of one change
    presubmit         chooses the tests of one change
    pants_run         runs `./pants test`
    progress          shows a run's progress, its failures and its verdict
    tiers             chooses the tests of `./pants test`
    specs             the directories and files that the arguments of Pants name
    package_prefetch  fetches the tests' packages that only the snapshot archive has
    unit_programs     the locked programs of unit tests
    junit_summary     summarizes the JUnit reports of a test run

`release.workflows.qualify.table` reads the table of checks, which assigns the tiers.
"""
