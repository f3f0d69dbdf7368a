"""The update agent: stages a release in the inactive A/B slot and reboots into it.

The parts, from top to bottom:

    service, bus               the D-Bus service, compatible with update_engine
    reboot                     performs a reboot
    engine, schedule           run one operation at a time; say when a check is due
    reboot_schedule, reboot_timing, reboot_report
                               decide when to reboot; apply the reboot window; describe the decision
    follower                   does what the update server says, if the machine has one
    reboot_notice, hooks       warn users of a reboot; run the drain hooks
    reboot_approval            asks the update server again before a reboot
    server_link, omaha_client  talk to the update server
    reporting, server_state    derive the events for it; store them with its last response
    interface                  the agent's names on D-Bus
    recorder                   keeps state.json and the published status up to date
    installer                  connects the engine to `services.update.install`, the disk and the
                               repository
    installer_protocol         what the engine needs of an installer

`__main__` runs one update without D-Bus. Machines of older releases start it by that name.
"""
