"""Builds of the same Dockerfiles by our BuildKit client and by `docker buildx`.

Each client gets a private daemon with an empty cache, so equal digests show that both send the same
files, and that the build is reproducible. The daemons have no network. Images start from busybox.
"""

import json
import os
import shutil
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path

from services.lib import proc
from services.lib.buildkit import Client, Dockerfile, Output
from tests.harness.programs import package_tree
from tests.harness.scenario import expect
from tests.harness.scenario.context import Context
from tools.buildkit import daemon
from tools.debian import toolstree

EPOCH = 1_700_000_000
SHELL = "FROM scratch AS shell\nCOPY --from=tools busybox /bin/sh\n"
"""The start of a Dockerfile with a shell, in which busybox's commands are built in."""

_TIMEOUT_S = 1800


@dataclass(frozen=True, slots=True)
class Case:
    """A Dockerfile with its context. `links` maps symbolic links to their targets."""

    name: str
    dockerfile: str
    files: Mapping[str, str] = field(default_factory=dict)
    links: Mapping[str, str] = field(default_factory=dict)
    hard_links: Mapping[str, str] = field(default_factory=dict)
    modes: Mapping[str, int] = field(default_factory=dict)
    args: Mapping[str, str] = field(default_factory=dict)
    secret: str = ""
    target: str = ""


def _texts(*names: str) -> dict[str, str]:
    return {name: f"{name!a}\n" for name in names}


_TREE = _texts(
    *("README.md", "NOTES.md", "a-b", "a/b", "a/c.log", "a/deep/d.log", "a/deep/keep.log"),
    *("node_modules/x/index.js", "node_modules/x/LICENSE", "src/main.py", "src/.env", "tmp1"),
)
_IGNORE = (
    "\ufeff# a comment\r\n*.md\r\n!README.md\r\n**/*.log\r\n!a/deep/keep.log\r\n"
    "/node_modules/\r\n!**/LICENSE\r\n**/.env\r\ntmp[0-9]\r\n"
)
_NAMES = _texts("grüße/naïve.txt", "grüße/weg ä.txt", "日本語/😀", "a b+c%20", "e\u0301", "é")

CASES = (
    Case(
        "several stages",
        f"{SHELL}FROM shell AS build\nARG WORD\nCOPY src /src\n"
        'RUN mkdir /out && cat /src/main.py >/out/app && echo "$WORD" >>/out/app\n'
        'FROM scratch AS app\nCOPY --from=build /out/ /\nLABEL a=b\nCMD ["/app"]\n'
        "FROM shell\nRUN exit 1\n",
        _TREE,
        args={"WORD": 'two "words", ü'},
        target="app",
    ),
    Case("ignore patterns", "FROM scratch\nCOPY . /\n", {**_TREE, ".dockerignore": _IGNORE}),
    Case(
        "an ignore file of the Dockerfile",
        "FROM scratch\nCOPY . /\n",
        {**_TREE, ".dockerignore": "src", "Dockerfile.dockerignore": "*\n!src\n!a/*/d*\n"},
    ),
    Case("wildcards", "FROM scratch\nCOPY *.md a/*/*.log nothing* /x/\nCOPY a?b /y/\n", _TREE),
    Case(
        "symbolic links",
        "FROM scratch\nCOPY one /1\nCOPY dir/keep.log /2\nCOPY src/ /src/\nCOPY ou* /w/\n",
        _TREE,
        links={
            "one": "two",
            "two": "/a/b",
            "dir": "a/deep",
            "out": "../../a-b",
            "src/dangling": "/etc/none",
            "src/loop": "loop",
            "src/up": "../a",
        },
    ),
    Case(
        "hard links and modes",
        "FROM scratch\nCOPY . /\n",
        {**_TREE, "empty": "", ".dockerignore": "a/b"},
        hard_links={"z1": "a/b", "z2": "a/b", "src/again": "tmp1"},
        modes={"src/main.py": 0o4755, "a/deep": 0o1777, "README.md": 0o400},
    ),
    Case(
        "non-ASCII names",
        'FROM scratch\nCOPY ["grüße", "日本語/😀", "a b+c%20", "/x/"]\nCOPY . /all/\n',
        {**_NAMES, ".dockerignore": "grüße/weg ä*\né\n"},
    ),
    Case(
        "a secret",
        f"{SHELL}RUN --mount=type=secret,id=token sha256sum </run/secrets/token >/sum\n",
        secret="correct horse\n",
    ),
    Case(
        "a large file and a here-document",
        f"{SHELL}COPY large /\nRUN <<END\nsha256sum /large >/sum\nrm /large\nEND\n",
        {"large": "0123456789abcde\n" * 400_000},
    ),
)


@dataclass(frozen=True, slots=True)
class Sources:
    """The files of a case on disk. `tools` is the named context with busybox."""

    case: Case
    context: Path
    tools: Path
    secret: Path


def write(case: Case, directory: Path) -> Sources:
    """Create the files of a case in a new directory."""
    sources = Sources(case, directory / "context", tools(directory / "tools"), directory / "secret")
    top = sources.context
    for name, text in {**case.files, "Dockerfile": case.dockerfile}.items():
        (top / name).parent.mkdir(parents=True, exist_ok=True)
        (top / name).write_bytes(text.encode())
    for name, target in case.links.items():
        (top / name).symlink_to(target)
    for name, target in case.hard_links.items():
        (top / name).hardlink_to(top / target)
    for name, mode in case.modes.items():
        (top / name).chmod(mode)
    sources.secret.write_text(case.secret)
    return sources


def tools(directory: Path) -> Path:
    """Create the context `tools` for `SHELL`."""
    directory.mkdir(parents=True)
    shutil.copy(package_tree("buildx") / "usr/bin/busybox", directory)
    return directory


@contextmanager
def empty_daemon(parent: Path, *, network: bool = False) -> Iterator[Client]:
    """Yield a client of a private daemon with an empty cache, which is deleted afterwards."""
    state = Path(tempfile.mkdtemp(dir=parent))
    try:
        with daemon.private_daemon(package_tree(daemon.SET), state, network=network) as client:
            yield client
    finally:
        daemon.remove_state(state)


def buildx(client: Client, home: Path, arguments: Sequence[str]) -> None:
    """Run `docker buildx build` on a client's daemon. Raises ProgramFailed."""
    program = "usr/libexec/docker/cli-plugins/docker-buildx"
    proc.run(
        [
            *toolstree.program(package_tree("buildx"), program),
            "build",
            "--network=host",
            *arguments,
        ],
        env={"DOCKER_HOST": client.address, "DOCKER_CONFIG": str(home), "HOME": str(home)},
        timeout=_TIMEOUT_S,
    )


def our_digest(client: Client, sources: Sources) -> str:
    """Build a case with our client."""
    spec = Dockerfile(
        sources.context,
        target=sources.case.target,
        args=sources.case.args,
        contexts={"tools": sources.tools},
        source_date_epoch=EPOCH,
    )
    outputs = [Output("oci", Path(os.devnull))]
    secrets = {"token": sources.secret}
    return client.build(spec, outputs=outputs, secrets=secrets, timeout=_TIMEOUT_S).digest


def buildx_digest(client: Client, sources: Sources) -> str:
    """Build a case with `docker buildx`."""
    work = sources.context.parent
    args = {**sources.case.args, "SOURCE_DATE_EPOCH": str(EPOCH)}
    arguments = [
        *(f"--build-arg={name}={value}" for name, value in args.items()),
        f"--target={sources.case.target}",
        f"--build-context=tools={sources.tools}",
        f"--secret=id=token,src={sources.secret}",
        f"--output=type=oci,dest={work}/buildx.tar,rewrite-timestamp=true",
        f"--metadata-file={work}/buildx.json",
        "--provenance=false",
        str(sources.context),
    ]
    buildx(client, work / "home", arguments)
    return str(json.loads((work / "buildx.json").read_bytes())["containerimage.digest"])


def run(context: Context) -> None:
    """Build every case twice with our client and once with buildx. The digests must match."""
    work = context.work
    log = context.log
    builds = {"ours": our_digest, "buildx": buildx_digest, "ours again": our_digest}
    digests: dict[str, set[str]] = {case.name: set() for case in CASES}
    for title, build in builds.items():
        log(f"{title}, in a new daemon with an empty cache:")
        with empty_daemon(work) as client:
            for number, case in enumerate(CASES):
                # Each build has its own copy of the files, with other times and inodes.
                digest = build(client, write(case, work / f"{title}/{number}"))
                digests[case.name].add(digest)
                log(f"  {digest[:19]}  {case.name}")
    differing = [name for name, found in digests.items() if len(found) != 1]
    expect(not differing, f"the digests differ for: {', '.join(differing)}")
    log(f"all {len(builds)} builds of each of the {len(CASES)} Dockerfiles have the same digest")
