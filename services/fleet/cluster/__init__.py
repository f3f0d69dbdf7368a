"""Creating a secure cluster, and turning a machine into one of its members or workers.

- `identity` names the files in which a machine stores its place in the cluster, and reads them.
- `token` is the format of join tokens, and `addresses` that of the members' addresses.
- `pki` makes keys and certificates, and `certificates` stores those of a member.
- `permissions` lists what a worker may do in etcd.

fleetd imports only the modules that do not need `cryptography`, which `pki` does.
"""
