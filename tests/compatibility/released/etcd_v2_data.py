"""Checks of a released member's v2 keys, users and roles, and of a released discovery service."""

import json
from pathlib import Path

from tests.compatibility.released import recorded
from tests.compatibility.released.cluster_data import etcd
from tests.compatibility.released.programs import get, program, server
from tests.harness.ports import reserve_one

_ROOT = ("root", "rootpw")
_WEB = ("web", "webpw")
_ALL = "recursive=true&sorted=true"
_REQUESTS = {
    "v2-keys.json": (f"keys/?{_ALL}", _ROOT),
    "v2-hidden-key.json": ("keys/app/_secret", _ROOT),
    "v2-hidden-directory.json": (f"keys/_hidden?{_ALL}", _ROOT),
    "v2-users.json": ("auth/users", _ROOT),
    "v2-roles.json": ("auth/roles", _ROOT),
    "v2-auth.json": ("auth/enable", _ROOT),
    "v2-app-as-web.json": (f"keys/app?{_ALL}", _WEB),
    "v2-public-as-guest.json": ("keys/public/motd", None),
    "v2-watch-from-2.json": ("keys/?wait=true&recursive=true&waitIndex=2", _ROOT),
}


def check(archive: Path, work: Path) -> str:
    """Start the member and the discovery service on their data, and compare their responses."""
    sample = recorded.unpack(archive, work)
    outputs = _member_outputs(sample) | _discovery_outputs(sample)
    for name, output in outputs.items():
        recorded.expect_output(sample / "expected" / name, output, ["ttl"])
    return f"{len(outputs)} outputs"


def _member_outputs(sample: Path) -> dict[str, str]:
    with etcd(sample, sample / "one", "--enable-v2") as member:
        url = member.client_url
        user = ":".join(_ROOT)
        outputs = {name: get(f"{url}/v2/{path}", who) for name, (path, who) in _REQUESTS.items()}
        v2 = (f"--endpoints={url}", f"--username={user}", "ls", "--recursive", "--sort", "-p", "/")
        outputs["v2-ls.txt"] = program("etcdctl", *v2, env={"ETCDCTL_API": "2"})
        v3 = (f"--endpoints={url}", f"--user={user}", "--write-out=json", "get", "--prefix", "")
        outputs["v3-keys.json"] = json.dumps(json.loads(program("etcdctl", *v3))["kvs"])
        return outputs


def _discovery_outputs(sample: Path) -> dict[str, str]:
    address = f"127.0.0.1:{reserve_one()}"
    url = f"http://{address}/{(sample / 'discovery-token').read_text().strip()}"
    options = (f"--listen={address}", f"--data-dir={sample / 'discovery'}", "--token-ttl=0")
    with server("discovery", *options, ready=url, work=sample):
        return {
            "discovery-entries.json": get(f"{url}?sorted=true"),
            "discovery-size.json": get(f"{url}/_config/size"),
        }
