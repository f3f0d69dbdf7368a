"""Debian's etcdctl prints the same output for this server as for upstream etcd.

The scenarios here need several members, JWTs or client certificates.
"""

from __future__ import annotations

import http.client
import json
import re
import ssl
import subprocess
import sys
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import rsa

from services.etcd.client.testkit import TestCluster, cluster, python_env, upstream_programs
from services.lib.transport.testkit_certs import write_pem
from tests.harness.ports import reserve

PROGRAMS: dict[str, tuple[str, ...]] = {
    "upstream": (),
    "ours": (sys.executable, "-m", "services.etcd.server"),
}
TIMEOUT = 120.0
LONG_TIMEOUTS = ("--command-timeout=60s", "--dial-timeout=60s")
FORMATS = ("simple", "table", "json", "fields")

_MASKS = (
    (re.compile(r"took = [0-9.a-zµ]+"), "took = T"),
    (re.compile(r'"took":"[^"]*"|"Took" : .*'), '"took":"T"'),
    (re.compile(r"(?<=true \|) +[0-9.]+[a-zµ]+ \|"), " T |"),
    (re.compile(r"Took [0-9.]+[a-zµ]+"), "Took T"),
    (re.compile(r"\b[0-9.]+ ?[kM]B\b"), "S"),
    (re.compile(r'"(raft_?term|raft\w*index|dbsize\w*)" ?: ?\d+', re.IGNORECASE), r'"\1":N'),
    (re.compile(r"(true|false)([,| ]+)(true|false)([,| ]+)\d+([,| ]+)\d+([,| ]+)\d+"), r"\1 \3 N"),
    (re.compile(r'"(TTL|hash)" ?: ?\d+', re.IGNORECASE), r'"\1":N'),
    (re.compile(r"Member +[0-9a-f]+ added"), "Member ID added"),
    (re.compile(r"[ -]{2,}"), " "),
)


@dataclass(frozen=True, slots=True)
class Output:
    """The output and exit status of a command, with times and sizes masked."""

    line: str
    status: int
    text: str


class Recorder:
    """A runner for etcdctl commands that records their output."""

    def __init__(self, endpoints: str, flags: tuple[str, ...] = ()) -> None:
        self._endpoints, self._flags = endpoints, flags
        self.outputs: list[Output] = []
        self.placeholders: dict[str, str] = {}
        """Maps values that differ between clusters to placeholders."""

    def run(self, line: str, stdin: str = "") -> str:
        """Run a command and return its stdout."""
        words = line.split()
        flags = () if "--endpoints" in words else (f"--endpoints={self._endpoints}",)
        done = subprocess.run(
            [str(upstream_programs() / "etcdctl"), *LONG_TIMEOUTS, *flags, *self._flags, *words],
            input=stdin,
            capture_output=True,
            text=True,
            timeout=TIMEOUT,
            env={"ETCDCTL_API": "3", "PATH": "/usr/bin:/bin"},
            check=False,
        )
        self.outputs.append(
            Output(self._normalize(line), done.returncode, self._normalize(done.stdout))
        )
        self.outputs.append(
            Output(
                self._normalize(line),
                done.returncode,
                self._normalize(strip_log_lines(done.stderr)),
            )
        )
        return done.stdout

    def in_all_formats(self, line: str) -> None:
        """Run a command in each output format."""
        for name in FORMATS:
            self.run(f"{line} -w {name}")

    def sort_last(self) -> None:
        """Sort the lines of the last command's stdout."""
        last = self.outputs[-2]
        self.outputs[-2] = replace(last, text="\n".join(sorted(last.text.splitlines())))

    def _normalize(self, text: str) -> str:
        for value, name in self.placeholders.items():
            text = text.replace(value, name)
        for mask, instead in _MASKS:
            text = mask.sub(instead, text)
        return text


def strip_log_lines(text: str) -> str:
    """Reduce etcdctl's log lines to their error text, because times and callers differ."""
    return re.sub(r'\{"level".*?"error":("[^"]*").*?\}', r"\1", text)


Scenario = Callable[[TestCluster, Path], list[Output]]


def compare(
    scenario: Scenario, directory: Path, size: int, options: Mapping[str, str], scheme: str = "http"
) -> None:
    """Run a scenario against upstream etcd and this server, and compare the outputs."""
    found: dict[str, list[Output]] = {}
    ports = reserve(2 * size)
    for name, program in PROGRAMS.items():
        work_dir = directory / name
        work_dir.mkdir()
        with cluster(work_dir, size, program, options, ports, scheme) as running:
            found[name] = scenario(running, work_dir)
    assert found["ours"] == found["upstream"]


def leader_and_another(recorder: Recorder) -> tuple[str, str, str]:
    """Return the leader's endpoint, and the endpoint and ID of a follower."""
    rows = json.loads(recorder.run("endpoint status --cluster -w json"))
    recorder.outputs.clear()
    ids = {row["Endpoint"]: row["Status"]["header"]["member_id"] for row in rows}
    lead = rows[0]["Status"]["leader"]
    first = next(endpoint for endpoint, member in ids.items() if member == lead)
    other = next(endpoint for endpoint, member in sorted(ids.items()) if member != lead)
    return first, other, f"{ids[other]:x}"


def added(recorder: Recorder, line: str) -> str:
    """Add a member and return its ID, retrying until the cluster counts as healthy."""
    until = time.monotonic() + TIMEOUT
    while time.monotonic() < until:
        before = len(recorder.outputs)
        found = re.findall("Member +([0-9a-f]+) added", recorder.run(f"member add {line}"))
        del recorder.outputs[before:]  # the output is sorted by the unpredictable member IDs
        if found:
            return str(found[0])
    raise AssertionError("the member was not added")


def members(running: TestCluster, work_dir: Path) -> list[Output]:
    recorder = Recorder(running[0].endpoint)
    first, other, target = leader_and_another(recorder)
    recorder.placeholders = {first: "LEADER", other: "OTHER", target: "TARGET"}
    recorder.run(f"--endpoints {other} move-leader {target}")
    recorder.run("put a 1")
    moved = recorder.run(f"--endpoints {first} move-leader {target}")
    recorder.outputs[-2] = Output("move-leader", 0, re.sub("(from|to) [0-9a-f]+", r"\1 ID", moved))
    recorder.run(f"--endpoints {first} get a")
    recorder.placeholders = {}
    for line in ("endpoint hashkv --cluster", "member list"):
        recorder.in_all_formats(line)
    recorder.run("endpoint health --cluster")
    recorder.sort_last()  # lines are printed in the order of the responses
    late = added(recorder, "late --learner --peer-urls=http://127.0.0.1:1")
    recorder.placeholders = {late: "LATE", str(int(late, 16)): "LATE"}
    for endpoint in running.endpoints:
        recorder.run(f"--endpoints {endpoint} member promote {late}")
    recorder.run("member add more --learner --peer-urls=http://127.0.0.1:2")
    recorder.run("member add more --peer-urls=http://127.0.0.1:1")
    # An ID is derived from the URLs and the current second, so either error may come first.
    recorder.outputs[-1] = replace(
        recorder.outputs[-1],
        text=recorder.outputs[-1].text.replace(
            "member ID already exist", "Peer URLs already exists"
        ),
    )
    listed = [line.split(", ") for line in recorder.run("member list").splitlines()]
    own, url = min((row[0], row[3]) for row in listed if row[2].startswith("node"))
    recorder.sort_last()
    recorder.run(f"member update {own} --peer-urls={url}")
    recorder.run(f"member update {own} --peer-urls=http://127.0.0.1:1")
    recorder.run("member list")
    recorder.sort_last()
    recorder.run(f"member remove {late}")
    recorder.run(f"member promote {late}")
    recorder.run("defrag --cluster")
    recorder.run("alarm list")
    return recorder.outputs


@pytest.mark.costly
def test_members(tmp_path: Path) -> None:
    compare(members, tmp_path, 3, {})


def sizes(running: TestCluster, work_dir: Path) -> list[Output]:
    recorder = Recorder(running[0].endpoint)
    recorder.run("check datascale --load=s --auto-compact --auto-defrag")
    recorder.outputs[:] = [
        Output(t.line, t.status, re.sub(r"[\s\S]*(PASS|FAIL)[^\n]*", r"\1", t.text))
        for t in recorder.outputs
    ]
    return recorder.outputs


@pytest.mark.costly
def test_check_datascale(tmp_path: Path) -> None:
    compare(sizes, tmp_path, 1, {})


def quota(running: TestCluster, work_dir: Path) -> list[Output]:
    recorder = Recorder(running[0].endpoint)
    refused = False
    for number in range(40):
        refused = "space exceeded" in recorder.run(f"put k{number}", "x" * 500_000) or refused
        refused = refused or bool(recorder.outputs[-1].text)
        if refused:
            break
    recorder.outputs = recorder.outputs[-1:]
    recorder.outputs[0] = Output("put", recorder.outputs[0].status, recorder.outputs[0].text)
    recorder.in_all_formats("alarm list")
    recorder.run("put more x")
    recorder.run("get k0 --keys-only")
    recorder.run("del k0")
    recorder.run("endpoint health")
    recorder.run("alarm disarm")
    recorder.run("alarm list")
    # The two servers fit different numbers of revisions into the same quota.
    return [
        replace(t, text=re.sub(r'("[Rr]evision" ?: ?)\d+', r"\1N", t.text))
        for t in recorder.outputs
    ]


@pytest.mark.costly
def test_quota(tmp_path: Path) -> None:
    compare(quota, tmp_path, 1, {"quota-backend-bytes": str(4 << 20)})


def accounts(recorder: Recorder) -> None:
    for line in (
        "put foo bar",
        "user add root:secret",
        "user grant-role root root",
        "user add alice:word",
        "role add reader",
        "role grant-permission reader read foo",
        "user grant-role alice reader",
        "auth enable",
    ):
        recorder.run(line)


def tokens(running: TestCluster, work_dir: Path) -> list[Output]:
    recorder = Recorder(",".join(running.endpoints))
    accounts(recorder)
    for endpoint in running.endpoints:
        for line in ("get foo", "put foo x", "get other", "user list", "auth status"):
            recorder.run(f"--endpoints {endpoint} --user=alice:word {line}")
    recorder.run("get foo --user=alice:wrong")
    recorder.run("get foo")
    recorder.run("user revoke-role alice reader --user=root:secret")
    recorder.run("get foo --user=alice:word")
    recorder.run("auth disable --user=root:secret")
    recorder.run("get foo")
    return recorder.outputs


@pytest.mark.costly
def test_jwt_tokens(tmp_path: Path) -> None:
    key = rsa.generate_private_key(public_exponent=65537, key_size=2048)
    private, public = tmp_path / "jwt.pem", tmp_path / "jwt.pub"
    private.write_bytes(
        key.private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.PKCS8,
            serialization.NoEncryption(),
        )
    )
    public.write_bytes(
        key.public_key().public_bytes(
            serialization.Encoding.PEM, serialization.PublicFormat.SubjectPublicKeyInfo
        )
    )
    token = f"jwt,pub-key={public},priv-key={private},sign-method=RS256,ttl=10m"
    compare(tokens, tmp_path, 3, {"auth-token": token, "bcrypt-cost": "4"})


@pytest.mark.costly
def test_client_certificates(tmp_path: Path) -> None:
    """The common name identifies the user. The JSON gateway rejects such a certificate."""
    pem = write_pem(tmp_path)
    cert_flags = (f"--cacert={pem['ca']}", f"--cert={pem['client_certificate']}")
    flags = (*cert_flags, f"--key={pem['client_key']}")

    def scenario(running: TestCluster, work_dir: Path) -> list[Output]:
        target = running[0].endpoint.removeprefix("https://")
        recorder = Recorder(f"https://{target}", flags)
        accounts(recorder)
        for line in ("get foo", "put foo x", "get other", "user list", "auth status"):
            recorder.run(line)
            recorder.run(f"--user=root:secret {line}")
        recorder.run("--user=alice:wrong get foo")
        bare = Recorder(f"https://{target}", (f"--cacert={pem['ca']}",))
        bare._flags += ("--dial-timeout=1s", "--command-timeout=1s")
        bare.run("get foo")
        bare.outputs[:] = [Output("bare", output.status, "") for output in bare.outputs]
        context = ssl.create_default_context(cafile=pem["ca"])
        context.load_cert_chain(pem["client_certificate"], pem["client_key"])
        pages = []
        for path in ("/v3/kv/range", "/health"):
            connection = http.client.HTTPSConnection(target, context=context, timeout=TIMEOUT)
            connection.request("POST" if path.startswith("/v3") else "GET", path, "{}")
            response = connection.getresponse()
            pages.append(Output(path, response.status, response.read().decode()))
            connection.close()
        recorder.run("--user=root:secret auth disable")
        return [*recorder.outputs, *bare.outputs, *pages]

    options = {
        "cert-file": pem["certificate"],
        "key-file": pem["key"],
        "trusted-ca-file": pem["ca"],
        "client-cert-auth": "true",
        "bcrypt-cost": "4",
    }
    compare(scenario, tmp_path, 1, options, "https")


def test_one_port_with_tls_and_without(tmp_path: Path) -> None:
    pem, ports = write_pem(tmp_path), reserve(2)
    urls = [f"{scheme}://127.0.0.1:{ports[0]}" for scheme in ("http", "https")]
    options = {
        "listen-client-urls": ",".join(urls),
        "cert-file": pem["certificate"],
        "key-file": pem["key"],
    }
    with cluster(tmp_path, program=PROGRAMS["ours"], options=options, ports=ports):
        for url in urls:
            assert Recorder(url, (f"--cacert={pem['ca']}",)).run("put a 1") == "OK\n"


@pytest.mark.costly
def test_make_mirror(tmp_path: Path) -> None:
    """Mirror from this server to upstream etcd, and in the other direction."""
    (tmp_path / "a").mkdir()
    (tmp_path / "b").mkdir()
    with (
        cluster(tmp_path / "a", program=PROGRAMS["ours"]) as ours,
        cluster(tmp_path / "b") as theirs,
    ):
        for source, target in ((ours, theirs), (theirs, ours)):
            recorder, remote = Recorder(source[0].endpoint), Recorder(target[0].endpoint)
            recorder.run("put m/before 1")
            argv = [str(upstream_programs() / "etcdctl"), f"--endpoints={source[0].endpoint}"]
            argv += ["make-mirror", "--prefix=m/", "--dest-prefix=copy/", target[0].endpoint]
            with subprocess.Popen(argv, stdout=subprocess.DEVNULL, env=python_env()) as mirror:
                try:
                    watch = [
                        str(upstream_programs() / "etcdctl"),
                        f"--endpoints={target[0].endpoint}",
                    ]
                    watch += ["watch", "copy/", "--prefix", "--rev=1"]
                    with subprocess.Popen(watch, stdout=subprocess.PIPE, text=True) as watcher:
                        assert watcher.stdout is not None
                        first = [watcher.stdout.readline().strip() for _ in range(3)]
                        recorder.run("put m/after 2")
                        then = [watcher.stdout.readline().strip() for _ in range(3)]
                        watcher.terminate()
                finally:
                    mirror.terminate()
            assert first == ["PUT", "copy/before", "1"] and then == ["PUT", "copy/after", "2"]
            assert remote.run("get copy/ --prefix --keys-only").split() == [
                "copy/after",
                "copy/before",
            ]
            remote.run("del copy/ --prefix")
            recorder.run("del m/ --prefix")
