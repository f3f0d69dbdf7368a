"""The programs that run on a machine or a server, and the library that they share.

The parts, from top to bottom:

    health         the machine's one list of problems, and the commands that show it
    config         provisioning from cloud-config, Ignition or Butane
    installer      the unattended installation from an ISO
    console        the web console
    containers     `gear` and `rkt`, which run container images as systemd services
    update         the A/B update agent and its command-line clients
    cluster        the cluster manager: the CA, the container network, DNS, group configs and
                   backups. It assembles fleetd and fleetctl
    fleet          the cluster scheduler for systemd units
    etcd           the etcd server, client and tools
    etcmerge       the merge of a release's /etc with the administrator's changes
    package_files  the files of a brand's packages in /opt and other writable places
    selinux        the explanation of SELinux denials
    update_server  the server that rolls releases out to groups of machines
    lib            the shared library
    programs       the list of executables that these packages provide

A service uses another service only through the other service's `client`, except that `cluster` may
use all of `fleet`. Tests in `tests/repository` check this rule, and the order of the parts that
each `__init__.py` lists.
"""
