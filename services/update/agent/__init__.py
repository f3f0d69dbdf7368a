"""The update agent: stages a release in the inactive A/B slot and reboots into it.

A request passes through these modules, from top to bottom:

    service, bus   the D-Bus interface, compatible with CoreOS's update_engine
    engine         runs one operation at a time and records its result
    follower       does what the update server says, if the machine has one
    installer      connects the engine to the real disk and repository; takes a `request`
    attempt        one update attempt; `preview` describes it for a dry run
    choice, slots  pure logic: the release to install, and the next step on the disk
    download       downloads and verifies the release
    machine        applies the steps to the disk, writing slots through `write_behind`

`settings` merges the owner's settings, `system_disk` finds the disk, and `status` stores state.json
and status.json. `reboot` schedules the reboot within the reboot window (`windows`) and runs the
drain `hooks`. `published` downloads other artifacts of a release.

`server_link` talks to the update server through `omaha_client`, `reporting` derives its events, and
`ledger` stores them with the server's last word. `reboot_consent` asks again before the reboot.
"""
