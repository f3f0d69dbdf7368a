"""The web console in Chromium.

`administration` is the scenario, and `session` drives the browser. `standard_pages` has the steps
on Cockpit's own pages, and each `*_page` those on one of ours. `namespaces` loads the extension on
a system that can mount no disk image.
"""
