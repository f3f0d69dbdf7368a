"""End-to-end tests that boot the built image in VMs, or in containers where that is enough.

- `start_test`, `restart_test`, `system_test`: a healthy machine, including reboot and the watchdog.
- `slots_test`, `update_test`, `update_pin_test`: A/B slots, boot counting, updates and rollback.
- `state_test`, `screen_test`: factory reset, an unusable STATE partition, no serial port.
- `config_test`, `clouds_test`, `vagrant_test`: provisioning.
- `install_test`, `secure_boot_test`, `small_test`: coreos-install, Secure Boot, low memory.
- `cluster_test`: etcd and fleet on three machines.
- `manuals_test`: commands from the documentation of CoreOS and its successors.
- `disks`: helpers that modify disk images before they are booted.
"""
