"""The programs that run on a machine or a server, and the library that they share.

- `config`: provisioning from cloud-config, Ignition or Butane.
- `console`: the web console.
- `containers`: `gear` and `rkt`, which run container images as systemd services.
- `etcd`: the etcd server, client and tools.
- `etcmerge`: the merge of a release's /etc with the administrator's changes.
- `fleet`: the cluster scheduler for systemd units, and the features that its daemon hosts.
- `selinux`: the explanation of SELinux denials.
- `update`: the A/B update agent and its command-line clients.
- `update_server`: the server that rolls releases out to groups of machines.
- `lib`: the shared library.
- `programs`: the list of executables that these packages provide.

A service uses another only through that one's `client`. Each `__init__.py` lists the layers of its
service, and tests/repository/imports_test.py checks both rules.
"""
