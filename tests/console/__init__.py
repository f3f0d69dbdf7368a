"""The web console in Chromium.

The parts, from top to bottom:

    administration  the scenario
    cluster_page, containers_page, storage_page, updates_page
                    the steps on each of our pages
    standard_pages  the steps on Cockpit's own pages
    namespaces      loads the extension on a system that can mount no disk image
    session         drives the browser
"""
