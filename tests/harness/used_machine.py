"""The features of a well-used machine, which every update and rollback must preserve.

To cover a new feature in `./strake try upgrade`, add it to `FEATURES`.
"""

from dataclasses import dataclass
from enum import IntEnum

from tests.harness.mocks.git_server import commit_script
from tests.harness.releases.next_release import NEW_CA, NEW_USER

DATA_DISK_SERIAL = "data"


class Generation(IntEnum):
    """The release that a machine runs, relative to this source tree."""

    EARLIER = 0
    THIS = 1
    NEXT = 2


@dataclass(frozen=True, slots=True)
class Feature:
    """Something that the owner set up, or that the next release brings.

    Attributes:
        setup: a shell script that runs once, as root.
        check: a shell script that succeeds if the feature works.
        since: the first release on which the check must pass. If the feature has a `setup`, it is
            left out altogether when the machine starts with an earlier release.
        is_slow: it takes minutes under emulation, so `upgrade --previous` leaves it out.
    """

    name: str
    setup: str
    check: str
    since: Generation = Generation.EARLIER
    is_slow: bool = False


TINY_IMAGE = (
    "tar -C / -c bin lib lib64 usr/bin/sh usr/bin/dash usr/bin/cat usr/bin/sleep"
    " usr/lib64/ld-linux-x86-64.so.2 usr/lib/x86_64-linux-gnu/ld-linux-x86-64.so.2"
    " usr/lib/x86_64-linux-gnu/libc.so.6"
)
_BUNDLE = "/etc/ssl/certs/ca-certificates.crt"
_NEW_KEY = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"


def _trusted(certificate: str) -> str:
    """Return a script that verifies a certificate with the bundle and with the hash links."""
    return f"""
        openssl verify -no-CApath -no-CAstore -CAfile {_BUNDLE} {certificate}
        openssl verify -no-CAfile -no-CAstore -CApath /etc/ssl/certs {certificate}
        """


def _container(name: str, engine: str) -> Feature:
    return Feature(
        name,
        f"""
        {TINY_IMAGE} | {engine} import - localhost/tiny
        {engine} run -d --name keep-{engine} --restart=always --stop-timeout=1 -v data:/data \\
            localhost/tiny sleep infinity
        {engine} exec keep-{engine} sh -c 'echo {engine} >/data/file'
        """,
        f'[ "$({engine} exec keep-{engine} cat /data/file)" = {engine} ]',
        is_slow=engine == "docker",
    )


def _labelled_container(engine: str) -> Feature:
    """Return a container that the first check under SELinux creates, and a rollback must keep."""
    return Feature(
        f"a {engine} container that was created under SELinux",
        "",
        f"""
        if ! {engine} container inspect labelled >/dev/null; then
            [ -e /sys/fs/selinux/enforce ] || exit 0
            {engine} run --name labelled --network=none -v data:/data localhost/tiny \\
                cat /proc/self/attr/current | grep -a :container_t:
            {engine} rm labelled
            {engine} create --name labelled --network=none -v data:/data localhost/tiny \\
                cat /data/file
        fi
        [ "$({engine} start --attach labelled)" = {engine} ]
        """,
        is_slow=True,
    )


_SERVE = "systemd-socket-activate --accept --inetd --listen"
_SHOP = {
    "app.sh": f'exec {_SERVE} "0.0.0.0:$PORT" bash /app/answer\n',
    "answer": (
        'while read -r line && [ "${#line}" -gt 1 ]; do :; done\n'
        "printf 'HTTP/1.0 200 OK\\r\\n\\r\\n'\n"
        "cat </dev/tcp/127.0.0.2/5432\n"
    ),
}
"""A web application that answers with what its database sends."""
_GEAR = Feature(
    "a web application built from Git, with its linked database and an ssh key",
    # The containers take their programs from the machine's /usr, which keeps the images tiny.
    f"""
    {TINY_IMAGE} | podman import -c 'STOPSIGNAL SIGKILL' \\
        -c 'CMD exec {_SERVE} 0.0.0.0:5432 cat /data/rows' - localhost/base
    {commit_script("/var/lib/shop.git", _SHOP)}
    gear build file:///var/lib/shop.git localhost/base shop:1
    gear install localhost/base db -p 5432:5432 -v /data,/usr:/usr:ro --start
    podman exec ctr-db sh -c 'echo apples >/data/rows'
    gear install shop:1 shop -p 8080:8080 -v /usr:/usr:ro -n 127.0.0.2:5432:localhost:5432 --start
    ssh-keygen -q -t ed25519 -N '' -f /var/lib/shop.key
    gear add-keys --key-file /var/lib/shop.key.pub shop
    """,
    """
    curl -fsS --max-time 30 http://127.0.0.1:8080/ | grep -x apples
    ssh -n -i /var/lib/shop.key -o BatchMode=yes -o StrictHostKeyChecking=accept-new \\
        ctr-shop@localhost ls /app | grep -x app.sh
    """,
    Generation.THIS,
    is_slow=True,
)

FEATURES = (
    Feature(
        "a private CA",
        f"""
        mkdir -p /var/lib/pki /usr/local/share/ca-certificates
        cd /var/lib/pki
        openssl req -x509 {_NEW_KEY} -subj /CN=owner -keyout ca.key -out ca.crt
        openssl req -x509 {_NEW_KEY} -subj /CN=server -keyout server.key -out server.crt \\
            -CA ca.crt -CAkey ca.key
        cp ca.crt /usr/local/share/ca-certificates/owner.crt
        update-ca-certificates
        """,
        _trusted("/var/lib/pki/server.crt"),
    ),
    Feature(
        "the public CAs",
        "",
        _trusted("/usr/share/ca-certificates/mozilla/ISRG_Root_X1.crt"),
        Generation.THIS,
    ),
    Feature("the new release's CA", "", _trusted(NEW_CA), Generation.NEXT),
    Feature(
        "added users",
        """
        groupadd staffers
        useradd --create-home --groups docker,staffers app
        useradd --system backup-job
        echo 'core:password' | chpasswd
        id app >/var/lib/app.id
        getent shadow core >/var/lib/core.shadow
        """,
        """
        [ "$(id app)" = "$(cat /var/lib/app.id)" ]
        [ "$(getent shadow core)" = "$(cat /var/lib/core.shadow)" ]
        su - app -c 'touch file'
        id backup-job
        """,
    ),
    Feature(
        "the new release's user",
        "",
        f"systemd-run --wait --quiet -p User={NEW_USER} true",
        Generation.NEXT,
    ),
    Feature(
        "changed files in /etc",
        """
        mkdir -p /etc/sysctl.d
        echo 'net.ipv4.tcp_fin_timeout = 17' >/etc/sysctl.d/50-owner.conf
        sysctl --quiet --system
        echo '192.0.2.7 database' >>/etc/hosts
        printf '%s\\n' [Service] 'ExecStart=/usr/bin/sleep infinity' \\
            [Install] WantedBy=multi-user.target >/etc/systemd/system/owner.service
        systemctl enable --now owner.service
        """,
        """
        [ "$(sysctl -n net.ipv4.tcp_fin_timeout)" = 17 ]
        getent hosts database | grep -F 192.0.2.7
        systemctl is-active owner.service
        """,
    ),
    Feature(
        "a second disk",
        f"""
        mkfs.ext4 -q -L data /dev/disk/by-id/virtio-{DATA_DISK_SERIAL}
        mkdir -p /var/data
        echo 'LABEL=data /var/data ext4 defaults 0 2' >>/etc/fstab
        systemctl daemon-reload
        systemctl start var-data.mount
        echo kept >/var/data/file
        """,
        "mountpoint /var/data; grep kept /var/data/file",
    ),
    _container("a podman container with a volume", "podman"),
    _labelled_container("podman"),
    _GEAR,
    Feature(
        "the owner's extension",
        """
        top=/var/lib/extensions/tools/usr
        mkdir -p $top/bin $top/lib/extension-release.d
        echo ID=_any >$top/lib/extension-release.d/extension-release.tools
        printf '#!/bin/sh\\n' >$top/bin/owner-tool
        chmod +x $top/bin/owner-tool
        systemctl restart systemd-sysext
        """,
        "owner-tool",
    ),
    Feature(
        "the Docker Engine extension",
        # An earlier release has no `extension` command, so its owner copied the file by hand.
        """
        if [ -e /var/tmp/docker.raw ]; then
            mv /var/tmp/docker.raw /var/lib/extensions/
            systemctl restart systemd-sysext
        else
            strakectl extension enable docker
        fi
        """,
        "docker version | grep containerd:",
    ),
    _container("a Docker container with a volume", "docker"),
    _labelled_container("docker"),
    Feature(
        "an etcd member",
        """
        systemctl enable --now etcd.service
        etcdctl --command-timeout=60s put greeting hello
        """,
        "etcdctl get greeting | grep hello; etcdctl put checked yes",
    ),
    Feature(
        "etcd's v2 data",
        "",
        # An earlier release has no v2 API, so the first check writes the data.
        """
        if [ ! -e /var/lib/v2.written ]; then
            etcdctl --timeout 60s set /v2/session here --ttl 86400
            etcdctl --timeout 60s mkdir /v2/empty
            touch /var/lib/v2.written
        fi
        curl -fsS http://127.0.0.1:4001/v2/keys/v2/empty | grep '"dir":true'
        curl -fsS http://127.0.0.1:2379/v2/keys/v2/session | grep '"ttl":'
        etcdctl get /v2/session | grep here
        """,
        Generation.THIS,
    ),
    Feature(
        "a fleet unit",
        """
        systemctl enable --now fleet.service
        printf '%s\\n' [Service] 'ExecStart=/usr/bin/sleep infinity' >/run/idle.service
        fleetctl --request-timeout=120 start /run/idle.service
        """,
        "systemctl is-active idle.service; fleetctl list-units | grep 'idle.*running'",
    ),
    Feature(
        "SELinux, with labels on what an earlier release stored",
        "",
        """
        [ "$(cat /sys/fs/selinux/enforce)" = 1 ]
        stat -c %C /etc/ssh/ssh_host_ed25519_key | grep :sshd_key_t:
        stat -c %C /etc/shadow | grep :secret_t:
        stat -c %C /etc/hosts | grep :etc_t:
        stat -c %C /var/lib/etcd | grep :etcd_var_lib_t:
        stat -c %C /var/lib/containers | grep :container_var_lib_t:
        podman run --rm --network=none --userns=auto localhost/tiny cat /proc/self/uid_map
        """,
        Generation.THIS,
    ),
    Feature(
        "a free reboot lock",
        "",
        "locksmithctl status | grep -x 'Available: 1'",
        Generation.THIS,
    ),
)
