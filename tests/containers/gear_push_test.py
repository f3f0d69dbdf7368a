"""What a key that may only push can reach, and what a build may use under a signature policy."""

import pytest

from tests.containers import host_containers
from tools.lab import Lab

REGISTRY = "127.0.0.1:5041"
BASE = f"{REGISTRY}/open/base"
SET_UP = f"""\
set -e
mkdir /root/pushes && cd /root/pushes
ssh-keygen -q -t ed25519 -N '' -f key
git init -q -b main app
git -C app config user.name test
git -C app config user.email test@example.org
git -C app config core.sshCommand 'ssh -i /root/pushes/key -o StrictHostKeyChecking=no'
gear create-repo web --max-size 2M --test 'cat /proc/self/uid_map'
gear add-keys --write --key-file key.pub repo://web
podman pull -q {REGISTRY}/cosign/unsigned
mkdir other && echo confidential >other/secret
printf 'FROM scratch\\nCOPY secret /\\n' >other/Containerfile
gear build ./other other:1
podman save -q -o /etc/other.tar other:1
systemd-run -q --unit=listener python3 -m http.server -b 127.0.0.1 -d /root/pushes/other 8099
curl -fs --retry 120 --retry-delay 1 --retry-connrefused http://127.0.0.1:8099/"""
PUSH = """\
cd /root/pushes/app && cat >Containerfile && {before} && git add -A && git commit -qm Change
git push --force git-web@127.0.0.1:~ main 2>&1 && exit
git rm -qrf . && git update-ref -d HEAD; exit 1"""
IDLE = 'CMD ["sleep", "infinity"]\n'


@pytest.fixture(scope="module")
def system(privileged_way):
    with Lab(privileged_way) as lab:
        system = lab.start("one")
        with host_containers.images(system):
            system.run(SET_UP, timeout=600)
            yield system


def refused(system, containerfile, before="true"):
    script = PUSH.format(before=before)
    done = system.run(script, stdin=containerfile.encode(), check=False, timeout=600)
    assert done.returncode and "confidential" not in done.text, done.text
    return done.text


def deployed(system, containerfile, before="true"):
    script = PUSH.format(before=before)
    done = system.run(script, stdin=containerfile.encode(), check=False, timeout=600)
    assert "Deployed" in done.text, done.text
    return done.text


def test_a_push_builds_without_the_hosts_network_and_users(system):
    text = (
        f"ARG BASE={BASE}\nFROM $BASE\nFROM scratch\nCOPY --from=0 / /\nCOPY Containerfile /\n"
        "COPY --chown=7:8 Containerfile /given\n"
        "RUN --network=host --mount=type=bind,target=/source cat /source/Containerfile"
        f" /proc/self/uid_map /proc/net/route /proc/net/tcp && echo >/made\n{IDLE}"
    )
    output = deployed(system, text)
    assert output.count(" 2147287040 ") == 2, output
    assert "eth0" in output and f":{8099:04X} " not in output
    owners = "cd $(podman mount ctr-web) && stat -c %u:%g made Containerfile given usr/bin/sh"
    assert system.run(owners).text.split() == ["0:0", "0:0", "7:8", "0:0"]
    assert "Using cache" in deployed(system, f"{text}ENV A=b\n")
    assert BASE not in system.run("podman images").text
    limit = system.run("systemctl show --value -p MemoryMax gear-build.slice").text
    assert limit.strip().isdecimal()


def test_a_new_default_of_an_argument_reaches_the_image(system):
    ignore = "touch private && echo private >Containerfile.dockerignore"
    for version in "12":
        text = f"FROM {BASE}\nARG V={version}\nENV VERSION=$V\nCOPY . /source\n{IDLE}"
        deployed(system, text, ignore)
        show = "gear exec web -- sh -c 'echo $VERSION; test ! -e /source/private'"
        assert system.run(show).text.strip() == version


def test_a_push_cannot_download_from_the_hosts_loopback(system):
    assert "refused" in refused(system, "FROM scratch\nADD http://127.0.0.1:8099/secret /\n")
    submodule = (
        "printf '[submodule \"s\"]\\npath=s\\nurl=http://127.0.0.1:8099/secret\\n' >.gitmodules &&"
        f" mkdir s && git update-index --add --cacheinfo 160000,{'1' * 40},s"
    )
    assert "onnect to" in refused(system, "FROM scratch\n", submodule)
    assert "/secret" not in system.run("journalctl -u listener").text


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("COPY --from=other:1 /secret /", "belongs to another application"),
        ("FROM docker-archive:/etc/other.tar", "rejected by policy"),
    ],
)
def test_a_push_cannot_read_another_image(system, line, message):
    assert message in refused(system, f"FROM scratch\n{line}\n")


def test_the_owner_can_allow_an_image(system):
    system.run("gear create-repo web --allow-image other")
    text = f"FROM {BASE}\nRUN --mount=from=other:1,target=/o cat /o/secret\n{IDLE}"
    assert "confidential" in deployed(system, text)


def test_a_builder_and_its_scripts_run_in_the_sandbox_too(system):
    system.run(f"gear create-repo web --builder {BASE} --test ''")
    scripts = (
        "rm Containerfile && mkdir -p .s2i/bin && echo exec sleep infinity >.s2i/bin/run &&"
        " echo cat /proc/self/uid_map | tee .s2i/bin/assemble >.s2i/bin/test"
    )
    output = deployed(system, "", scripts)
    system.run("gear create-repo web --builder '' && git -C /root/pushes/app rm -qr .s2i")
    assert output.count(" 2147287040 ") == 2, output


def test_a_push_over_the_limit_leaves_nothing(system):
    size = "du -s /var/lib/gear/repositories/web.git"
    before = system.run(size).text
    assert "exceeds maximum" in refused(system, "", "head -c 3M /dev/urandom >large")
    assert "limit of 2M" in refused(system, "", "head -c 3M /dev/zero >large")
    assert system.run(size).text == before
    assert system.run("podman ps --all --quiet --filter name=gear-build").text == ""


def test_every_image_of_a_build_must_be_signed(system):
    system.run(f"gear trust --prefix {REGISTRY}/cosign /var/lib/host-containers/cosign.pub")
    signed, unsigned = f"{REGISTRY}/cosign/signed", f"{REGISTRY}/cosign/unsigned"
    build = "cd /root/pushes/other && cat >Containerfile && gear build . checked 2>&1"
    for text in (
        f"ARG TAG=latest\nFROM {unsigned}:${{TAG}}\n",
        f"FROM scratch\nCOPY --from={unsigned} /usr/bin/sh /\n",
        f"FROM scratch\nRUN --mount=from={unsigned},target=/u true\n",
    ):
        done = system.run(build, stdin=text.encode(), check=False, timeout=600)
        assert done.returncode and "it is not signed" in done.text, done.text
    done = system.run(
        build, stdin=f"FROM {signed}\nRUN echo >/a\n".encode(), check=False, timeout=600
    )
    assert "Built localhost/checked" in done.text, done.text
