"""System extensions (systemd-sysext) that follow updates.

docs/configure/extensions.md is the manual.

A release publishes extensions that only fit that release. The machine keeps the builds for the
releases in both slots, and /usr/lib/strake/select-extensions links the right ones into
/run/extensions at each boot. The owner's own extensions are left alone, but hold back an update
under which they would stop loading.

The parts, from top to bottom:

    manage            enables and disables extensions, and downloads them at boot
    activate          makes systemd load the result
    boot              the work of the boot that needs Python: after a change of the lists, and after
                      an update
    adopt             take over a published build that was copied to the machine by hand
    follow            the update agent's part: hold back, stage, roll back, clean up
    report            the output of `strakectl extension list` and `strakectl status`
    inventory         the lists, builds and images at one moment, and what an update would take away
    images, mounting  find the images in systemd's directories, and read their release files
    fetch             download and verify a published build
    lists             the files that enable extensions by name
    matching          pure logic: systemd's rules for whether an extension fits a release
    host, store       the machine's directories, and the downloaded builds
"""
