"""Provisioning: parse cloud-config, Ignition or Butane into one desired state and apply it.

    userdata ─► cloudconfig ─┐
             ├► ignition ────┼─► desired ─► apply
             └► butane ──────┘      ▲
    sources (instance metadata) ────┘

`sources` gets the user data and metadata from the platform. `userdata` decodes the user data and
detects its format, with `encodings`, `compression`, `mime` and `spaces`. `read` passes it to the
parser for that format, which takes a config and a `Context` and returns a `ParseResult` without
changing the machine. `limits` bounds all of this. `downloads` gets remote content through
`fetching`, and `redaction` keeps credentials out of messages. `apply` compares the desired state
with the machine and performs the missing steps. `provision` ties these stages together, and
`predict` finds out what a config will do. `cluster` applies the configs that fleet assigns to a
running machine. `encryption` sets up LUKS volumes and the encrypted STATE. `disks` is
`strakectl disk`.

The entry points are `__main__` (at boot), `ctl` (`strakectl config`) and `cloudinit`
(`coreos-cloudinit`).
"""
