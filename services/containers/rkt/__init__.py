"""`rkt`: the command line of rkt 1.30, on podman, so that old unit files keep working.

- `flags` and `options` parse the command line, and refuse by name what podman cannot do.
- `fetch` brings a `docker://` image or an App Container Image (`aci`) into podman's storage, and
  `images` remembers it under rkt's name and ID. `keystore` holds the keys of `rkt trust`.
- `manifest` says how an image's app runs. `plan` turns apps and options into podman's arguments.
- `run` creates the containers, then replaces itself with the shell script in `supervisor`.
- `pods` is the state that the script leaves for `pod_commands`.
"""
