"""Provisioning: parse cloud-config, Ignition or Butane into one desired state and apply it.

    userdata ─► cloudconfig ─┐
             ├► ignition ────┼─► desired ─► apply
             └► butane ──────┘      ▲
    sources (instance metadata) ────┘

A parser takes a config and a `Context`, and returns a `ParseResult` without changing the machine.

The layers, from top to bottom:

    __main__, cloudinit, ctl           at boot, `coreos-cloudinit`, and `strakectl config`
    reset                              names the disks that a factory reset would erase
    cloud, disks                       the tasks of clouds' guest agents; `strakectl disk`
    secureboot                         `strakectl secure-boot`; updates of the shim and the loader
    provision                          ties the stages together
    early_network, progress            network settings before downloads; progress for `health`
    group_config                       applies the configs that fleet assigns to a running machine
    predict                            finds out what a config will do
    read                               passes user data to the parser of its format
    butane, cloudconfig                the YAML formats
    ignition                           the JSON format
    foreign_networks                   adapts NetworkManager's key files, and names such as eth0
    afterburn, imported_keys           metadata files; SSH keys from URLs
    sources                            gets user data and metadata from the platform
    apply                              compares the desired state with the machine, and changes it
    encryption, kernel, esp            LUKS volumes and the encrypted STATE; kernel arguments
    downloads, fetching                remote content
    userdata                           decodes user data and detects its format
    encodings, compression, mime, spaces   the steps of decoding
    notice                             a finding, and the search for its line
    desired, addresses                 the desired state; variables such as `$private_ipv4`
    machine, commands                  read-only access to the machine; running its programs
    device_name                        a default hostname with the serial number or MAC address
    hostnames, spelling, ssh_keys, validators, writable_paths   rules that the formats share
    errors, limits                     errors, and bounds on size
"""
