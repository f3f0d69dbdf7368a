"""Tests from rkt's command line to podman's."""

import shlex
from pathlib import Path

import pytest

from services.containers.rkt import manifest, options, plan
from services.containers.rkt.__main__ import parse
from services.containers.rkt.flags import Settings
from services.containers.rkt.images import Image
from services.lib.errors import StrakeError

DOCKER = {
    "Entrypoint": ["/entry"],
    "Cmd": ["serve"],
    "Env": ["A=image", "B=image"],
    "ExposedPorts": {"80/tcp": {}},
    "Volumes": {"/var/lib/db": {}},
}
ACI_APP = {
    "exec": ["/app"],
    "user": "www",
    "group": "33",
    "mountPoints": [{"name": "data", "path": "/data", "readOnly": True}],
    "ports": [{"name": "dns", "protocol": "udp", "port": 53, "count": 2, "socketActivated": True}],
    "isolators": [{"name": "resource/memory", "value": {"limit": "1Gi"}}],
}
APPS = {
    "aci": ACI_APP,
    "empty": None,
    "handler": {**ACI_APP, "eventHandlers": [{"name": "pre-start", "exec": ["/x"]}]},
    "selinux": {**ACI_APP, "isolators": [{"name": "os/linux/selinux-context", "value": {}}]},
}


def image(name):
    if name in APPS:
        return Image("", name, "ID", {"name": f"example.org/{name}", "app": APPS[name]}, 0, 0, 0)
    found = manifest.from_docker("docker.io/library/web:1", DOCKER)
    return Image("", "docker://web", "ID", found, 0, 0, 0)


def make(line, **context):
    _, flags = parse(shlex.split(line))
    insecure, pod = Settings.from_flags(flags).insecure, options.parse(flags)
    images = [image(app.image) for app in pod.apps]
    return plan.make(pod, images, plan.Context("U", Path("/pod"), insecure=insecure, **context))


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("run web", "--name=rkt-U-web --network=podman --hostname=rkt-U --init --cgroups=disabled"),
        ("--insecure-options image run --net=host web", "--network=host"),
        ("run web --insecure-options=all", "--cap-add=all --security-opt=seccomp=unconfined"),
        ("--insecure-skip-verify run --mds-register=false --net web", "--network=podman"),
        ("run --net=flannel:IP=10.0.0.5 web", "--network=flannel:ip=10.0.0.5"),
        ("run --port 80-tcp:127.0.0.1:8080 web", "--publish=127.0.0.1:8080:80/tcp"),
        ("run --port=dns:5353 aci", "--publish=5353-5354:53-54/udp"),
        (
            "run --dns=1.1.1.1,8.8.8.8 --hosts-entry=1.2.3.4=db web",
            "--dns=8.8.8.8 --add-host=db:1.2.3.4",
        ),
        ("run web --memory=50M --cpu=750m", "--memory=50000000 --cpus=0.75 --cgroups=no-conmon"),
        ("run web --caps-retain=CAP_NET_ADMIN", "--cap-drop=all --cap-add=NET_ADMIN"),
        ("run web --user=1000 --readonly-rootfs=true", "--user=1000:0 --read-only"),
        ("run aci", "--user=www:33 --memory=1073741824"),
        ("run aci", "--mount=type=bind,source=/pod/volumes/data,target=/data,ro=true"),
        (
            "run --volume data,kind=host,source=/srv,readOnly=false aci",
            "--mount=type=bind,source=/srv,target=/data",
        ),
        (
            "run --volume=volume-var-lib-db,kind=host,source=/db web",
            "--mount=type=bind,source=/db,target=/var/lib/db",
        ),
        (
            "run --volume 'v,kind=host,source=/a\":b' --mount=volume=v,target=/v web",
            '--mount=type=bind,"source=/a"":b",target=/v',
        ),
        ("run --stage1-from-dir=stage1-fly.aci web", "--privileged --pid=host --network=host"),
    ],
)
def test_flags_are_translated(line, expected):
    assert set(expected.split()) <= set(make(line).containers[0].flags)


def test_arguments_are_appended_to_the_whole_command_of_their_own_app():
    planned = make("run web -- --net=host '' -- --- web --name=two --exec /bin/sh -- -c '$x %n'")
    one, two = planned.containers
    assert one.command == ['--entrypoint=["/entry"]', "ID", "serve", "--net=host", "", "--"]
    assert two.command == ['--entrypoint=["/bin/sh"]', "ID", "-c", "$x %n"]
    assert "--network=podman" in planned.holder
    assert "--network=container:rkt-U" in two.flags


def test_a_mount_after_an_image_is_for_that_app_alone():
    planned = make(
        "run --volume v,kind=empty,mode=0700 web --mount volume=v,target=/v web --name=b"
    )
    assert ["/v" in str(container.flags) for container in planned.containers] == [True, False]
    assert [volume.mode for volume in planned.empty_volumes] == [0o700]


def test_the_precedence_of_variables():
    planned = make(
        "run --set-env=C=flag --set-env=D=flag web --environment=D=a=b,c",
        inherited=dict.fromkeys("ABCDE", "parent"),
        from_file=dict.fromkeys("BCD", "file"),
    )
    found = planned.containers[0].environment
    assert [found[name] for name in "ABCDE"] == ["image", "file", "flag", "a=b,c", "parent"]


def test_systemd_listens_on_a_socket_activated_port():
    planned = make("run --port=dns:53 web aci", has_sockets=True)
    assert "--publish" not in str(planned.holder)
    assert [container.takes_sockets for container in planned.containers] == [False, True]


def test_a_port_without_a_network_is_reported():
    assert "--port has no effect" in make("run --net=host --port=80-tcp:80 web").notes[0]


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("api-service", "`rkt api-service` is not supported"),
        ("image export x", "`rkt image export` is not supported"),
        ("ps", "unknown command 'ps'"),
        ("list all", "unexpected argument"),
        ("run --pod-manifest=x", "--pod-manifest is not supported"),
        ("run --private-users web", "--private-users is not supported"),
        ("run web --seccomp mode=retain,read", "--seccomp is not supported"),
        ("run --stage1-name=coreos.com/rkt/stage1-kvm:1.30.0 web", "stage1-kvm:1.30.0 is not supp"),
        ("run --net=default-restricted web", "default-restricted is not supported"),
        ("run handler", "event handler pre-start .* is not supported"),
        ("run selinux", "os/linux/selinux-context is not supported"),
        ("run web --user=/etc/passwd", "/etc/passwd .* is not supported"),
        ("run --rm web", "unknown flag: --rm"),
        ("run web --exec", "needs an argument"),
        ("run --exec=/x web", "--exec must follow an image"),
        ("run --insecure-options=yes web", "invalid value 'yes'"),
        ("run", "at least one image"),
        ("run empty", "has no command"),
        ("run web web", "two apps are named web"),
        ("run --interactive web aci", "only one image"),
        ("run --port=http:80 web", "no app has a port named http"),
        ("run --port=80-tcp:99999 web", "invalid port"),
        ("run --volume ../x,kind=empty web", "invalid volume"),
        ("run --volume v,kind=host,source=relative web", "invalid volume"),
        ("run --volume v,kind=empty,mode=9 web", "must be numbers"),
        ("run --mount volume=v,target=/v web", "not defined"),
        ("run web --memory=lots", "invalid memory limit"),
        ("run --set-env=X web", "NAME=VALUE"),
    ],
)
def test_what_cannot_run_is_refused_by_name(line, message):
    with pytest.raises(StrakeError, match=message):
        make(line)


def test_the_flags_after_the_uuid_belong_to_the_entered_command():
    _, flags = parse(["enter", "--app", "a", "1234", "ls", "--help", "--", "-l"])
    assert (flags.last("app"), flags.arguments) == ("a", ["1234", "ls", "--help", "--", "-l"])
