"""Generate the manual's reference from the definitions that the code uses.

The pages are committed, so that they can be read in the repository. `./strake docs generate`
rewrites them, and a test fails while one is out of date.

The parts, from top to bottom:

    generate       the list of the generated pages
    commands       the help of every command and program
    introductions  the terms that open the pages of commands
    settings       brand.toml and update.conf, whose keys `settings.toml` describes
    releases       the release checks and the artifacts
    routes         the REST routes of the update server, fleet and gear
    figures        the measurements, from the benchmarks' results
    markdown       tables and page headers

`release.manual` builds the site.
"""
