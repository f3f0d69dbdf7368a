"""gear keeps its containers, Docker's commands work on them, and projects change as deployments.

The images have only symbolic links, and get their programs from the machine's /usr. A script on the
machine serves them as a registry that asks for a login.
"""

from pathlib import Path

from tests.containers import registry_mock
from tools.lab import System

_REGISTRY = "127.0.0.1:5077"
_PREPARE = f"""
set -e
cat >/var/tmp/registry.py
mkdir -p /etc/containers/containers.conf.d /etc/containers/registries.conf.d /srv/kept
grep -q pids /sys/fs/cgroup/cgroup.controllers ||
    printf '[containers]\\npids_limit=0\\n' >/etc/containers/containers.conf.d/50-host.conf
printf '[[registry]]\\nlocation="{_REGISTRY}"\\ninsecure=true\\n' \\
    >/etc/containers/registries.conf.d/kept.conf
cat >/etc/systemd/system/kept-registry.service <<END
[Service]
ExecStart=python3 /var/tmp/registry.py
[Install]
WantedBy=multi-user.target
END
systemctl enable --now kept-registry
cat >/srv/kept/compose.yaml <<'END'
x-app: &app
  image: {_REGISTRY}/app:latest
  command: [/usr/bin/python3, -m, http.server, "80"]
  stop_signal: SIGINT
  restart: unless-stopped
  volumes: ["/usr:/usr:ro"]
services:
  web:
    <<: *app
    ports: ["8090:80"]
    depends_on:
      migrate: {{condition: service_completed_successfully}}
      db: {{condition: service_healthy}}
  migrate:
    <<: *app
    restart: "no"
    user: "1000:1000"
    command: [/usr/bin/sh, -c, "/usr/bin/cat /version >>/log/migrations"]
    volumes: ["/usr:/usr:ro", "./log:/log"]
  db:
    <<: *app
    command:
      - /usr/bin/sh
      - -c
      - |
        trap '/usr/bin/sleep 1 && echo saved >>/data/stops; exit' INT
        while :; do /usr/bin/sleep 0.2; done
    volumes: ["/usr:/usr:ro", "rows:/data"]
    healthcheck: {{test: [CMD, /usr/bin/true], interval: 7s, retries: 9, start_period: 10m}}
volumes: {{rows: }}
END
"""
_HELPERS = """
set -eux
cd /srv/kept
user() { runuser -u core -- env HOME=/home/core "$@"; }
eventually() { for _ in $(seq 300); do ! eval "$1" || return 0; sleep 0.2; done; return 1; }
is() { [ "$(systemctl is-active ctr-kept-$1-1)" = $2 ]; }
id_of() { docker inspect --format '{{.Id}}' kept-$1-1; }
pid_of() { cat /run/ctr-kept-$1-1.pid; }
version() { docker exec kept-$1-1 /usr/bin/cat /version; }
has_file() { docker exec kept-$1-1 /usr/bin/test -e /uploaded; }
fails() { ! "$@" >/tmp/output 2>&1; }
publish() { echo $1 >/var/tmp/registry.version; }
"""
_BEFORE_REBOOT = {
    "a login serves gear": f"""
        publish 1
        eventually 'curl -s {_REGISTRY}/v2/'
        fails user docker compose up -d; grep -q 'gear up -d' /tmp/output
        fails user docker compose -p kept logs; grep -q 'gear logs PROJECT' /tmp/output
        fails user gear up -d; grep -q 'docker login {_REGISTRY}' /tmp/output
        echo secret | user docker login -u shop --password-stdin {_REGISTRY}
        user gear config --services | grep -qx migrate
        user gear up -d
        [ $(stat -c %u log) = 1000 ]
        user gear ps | grep kept-web-1 | grep -q '8090->80'
        user gear ps | grep kept-db-1 | grep -qw healthy
        docker ps | grep ctr-kept-web-1 | grep -q app:latest
        docker inspect --format '{{{{.Config.Healthcheck}}}}' kept-db-1 | grep '10m0s.* 7s.* 9'
    """,
    "a container outlasts restarts and crashes": """
        docker exec kept-web-1 /usr/bin/touch /uploaded
        gear restart kept; has_file web
        pid=$(pid_of web); kill -9 $pid
        eventually '[ "$(pid_of web)" != $pid ] && is web active'; has_file web
        user docker restart kept-web-1; sleep 3
        eventually 'is web active'; has_file web
        user docker logs kept-web-1
    """,
    "a paused container can be restarted": """
        user docker pause kept-web-1 kept-db-1; gear ps db | grep -w unhealthy
        gear restart kept; has_file web
    """,
    "a container outlasts changes of its links": """
        has_link() { nsenter -n -t $(pid_of web) nft list ruleset | grep -q "dport $1"; }
        web=$(id_of web)
        for port in 5001 5002; do
            gear link kept-web-1 -n $port:localhost:8090; gear restart web; has_link $port
        done
        gear link kept-web-1 -n ''; gear restart web
        [ $(id_of web) = $web ]; fails has_link 5002
    """,
    "docker stop lasts, and docker start ends it": """
        user docker stop kept-web-1; eventually 'is web inactive'; sleep 3
        is web inactive; fails has_file web
        gear clean --repair; is web inactive
        user docker start kept-web-1; eventually 'is web active'; has_file web
        systemctl is-enabled ctr-kept-web-1
        pid=$(pid_of web); kill -9 $pid
        eventually '[ "$(pid_of web)" != $pid ] && is web active'
        docker exec kept-db-1 /usr/bin/sh -c ': >/data/stops; : >/uploaded'
        user docker stop kept-web-1; fails systemctl is-enabled ctr-kept-web-1
    """,
}
_AFTER_REBOOT = {
    "a reboot stops containers in peace, and keeps them": """
        eventually 'is db active'; has_file db
        [ "$(docker exec kept-db-1 /usr/bin/cat /data/stops)" = saved ]
        is web inactive
        gear start web; has_file web
    """,
    "an undone deployment brings the containers back, with their files": """
        cp compose.yaml /var/tmp/good.yaml
        sed -i 's/http.server/missing/; s/interval: 7s/interval: 8s/' compose.yaml
        fails gear up; grep 'undo: restore kept-db-1' /tmp/output; grep 'named missing' /tmp/output
        has_file web; has_file db
        [ -z "$(podman ps --all --quiet --filter name=gear-replaced)" ]
        cp /var/tmp/good.yaml compose.yaml; echo 1 >log/migrations
    """,
    "an update of a service is a deployment": """
        db=$(id_of db)
        for number in 2 3 4 5; do publish $number; user gear update web; done
        [ $(version web) = 5 ]; [ "$(echo $(cat log/migrations))" = '1 2 3 4 5' ]
        [ $(id_of db) = $db ]; fails has_file web
        [ $(podman images --quiet --filter dangling=true | wc -l) -le $(cat /var/tmp/dangling) ]
        gear rollback web 2>/tmp/output; [ $(version web) = 4 ]
        [ $(grep -c 'had left' /tmp/output) = 0 ]
        gear rollback kept; [ $(version web) = 5 ]
        sed -i s/8090/8091/ compose.yaml
        user gear update 2>&1 | grep 'differs from what is deployed'
    """,
    "a pruned container comes back": """
        gear stop kept; podman container prune --force; gear start kept
        is db active; docker exec kept-db-1 /usr/bin/test -e /data/stops
    """,
    "docker rm removes a container, and a prune spares its volume": """
        db=$(id_of db); user docker rm --force kept-db-1; eventually 'is db inactive'
        podman volume prune --force; gear start kept
        [ $(id_of db) != $db ]; docker exec kept-db-1 /usr/bin/test -e /data/stops
    """,
    "a container can be replaced on request": """
        gear up; docker exec kept-web-1 /usr/bin/touch /uploaded
        gear up --force-recreate web; fails has_file web; is web active
    """,
    "a missing path is not guessed, and an undo removes new ones": """
        cp compose.yaml /var/tmp/good.yaml
        sed -i 's|"rows:/data"|&, "/etc/kept-zone:/etc/timezone:ro"|' compose.yaml
        fails gear up; grep /etc/kept-zone /tmp/output; [ ! -e /etc/kept-zone ]
        sed 's|"./log:/log"|"./log:/log", "./new/deep:/new"|; s|/cat /version|/false|' \\
            /var/tmp/good.yaml >compose.yaml
        fails gear up; [ ! -e new ]
    """,
    "a removal leaves nothing": """
        gear down -v
        [ -z "$(podman ps --all --quiet --filter name=kept)" ]
        [ -z "$(find /etc/systemd/system /etc/containers /var/lib/gear -name '*kept-*-1*')" ]
    """,
}


def run(system: System) -> None:
    """Raise an error that shows the commands of the first step that fails."""
    system.run(_PREPARE, stdin=Path(registry_mock.__file__).read_bytes())
    system.run("podman images --quiet --filter dangling=true | wc -l >/var/tmp/dangling")
    for name, script in _BEFORE_REBOOT.items():
        system.run(f"# {name}{_HELPERS}{script}")
    system.reboot()
    for name, script in _AFTER_REBOOT.items():
        system.run(f"# {name}{_HELPERS}{script}")
