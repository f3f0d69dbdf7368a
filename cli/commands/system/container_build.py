"""The work of `./strake container build`: from its options to a daemon, and back to its output.

The build runs in a buildkitd or dockerd that is already running, or else in the *private* daemon,
which this command starts from locked packages. An output of the type `image` stays in the daemon,
`registry` is pushed, and `docker` without a destination stands for `--load`.
"""

__lazy_modules__ = [
    "cli.progress.builds",
    "cli.progress.container_builds",
    "rich.console",
    "tools.debian",
]

import base64
import json
import os
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import asdict, dataclass, replace
from functools import partial
from pathlib import Path

import click
from rich.console import Console

from cli.paths import resolve_from_caller
from cli.progress.builds import spinner
from cli.progress.container_builds import TerminalProgress
from services.lib import files
from services.lib.buildkit import (
    BuildError,
    BuildKitError,
    Client,
    DaemonError,
    Dockerfile,
    Event,
    Log,
    MissingFeature,
    Output,
    PlainProgress,
    Result,
    Tls,
    find_daemon,
)
from services.lib.buildkit.llb import Network
from services.lib.buildkit.plan import is_url
from tools.buildkit import daemon, flags
from tools.debian import lock, toolstree
from tools.workspace import cache_dir, repo_root, store_dir

PRIVATE = "private"

_ARCHIVE_HINT = "unpack it, and name the directory"


@dataclass(frozen=True, slots=True)
class Options:
    """The command line, as click passes it."""

    context: str
    file: str | None
    tags: Sequence[str]
    outputs: Sequence[str]
    push: bool
    load: bool
    target: str
    args: Sequence[str]
    contexts: Sequence[str]
    labels: Sequence[str]
    annotations: Sequence[str]
    platforms: Sequence[str]
    secrets: Sequence[str]
    agents: Sequence[str]
    cache_from: Sequence[str]
    cache_to: Sequence[str]
    no_cache: bool
    no_cache_filter: Sequence[str]
    pull: bool
    network: Network
    hosts: Sequence[str]
    allow: Sequence[str]
    shm_size: str | None
    ulimits: Sequence[str]
    attest: Sequence[str]
    provenance: str | None
    sbom: str | None
    timestamp: int | None
    builder: str | None
    tlscacert: Path | None
    tlscert: Path | None
    tlskey: Path | None
    iidfile: Path | None
    metadata_file: Path | None
    progress: str
    quiet: bool
    as_json: bool


def private_state() -> Path:
    """Return the directory with the private daemon's cache."""
    return cache_dir() / "buildkit"


def run(options: Options) -> None:
    """Build, and print the result. Raises BuildKitError and DebianError."""
    # Messages name files as the user does, so relative paths stay relative.
    with _in_caller_directory(), tempfile.TemporaryDirectory() as empty:
        outputs = _outputs(options)
        build = _prepare(options, Path(empty), outputs)
        result = _on_some_daemon(options, build, outputs)
    document = json.dumps(_metadata(result), indent=2, sort_keys=True)
    if options.metadata_file:
        files.write(options.metadata_file, f"{document}\n".encode())
    if options.iidfile:
        if not result.digest:
            raise BuildKitError("--iidfile needs an output that is an image")
        files.write(options.iidfile, result.digest.encode())
    if options.as_json:
        click.echo(document)
    elif result.digest:
        is_stdout_taken = any(output.dest is sys.stdout.buffer for output in outputs)
        click.echo(result.digest, err=is_stdout_taken)


@contextmanager
def _in_caller_directory() -> Iterator[None]:
    before = Path.cwd()
    # Lazy imports must still find their modules after the change of directory.
    sys.path[:] = map(os.path.abspath, sys.path)
    os.chdir(resolve_from_caller(Path()))
    try:
        yield
    finally:
        os.chdir(before)


def _outputs(options: Options) -> list[Output]:
    outputs = [flags.output(text, Path(), sys.stdout.buffer) for text in options.outputs]
    if options.push:
        outputs = _with_push(outputs)
    if options.load:
        outputs.append(Output("docker"))
    _check_destinations(options, outputs)
    return outputs


def _with_push(outputs: list[Output]) -> list[Output]:
    """Apply --push: make the `image` outputs push, or else add a `registry` output."""
    images = [output for output in outputs if output.type == "image"]
    pushed = [replace(image, attrs={**image.attrs, "push": "true"}) for image in images]
    outputs = [output for output in outputs if output.type != "image"] + pushed
    if not pushed and all(output.type != "registry" for output in outputs):
        outputs.append(Output("registry"))
    return outputs


def _check_destinations(options: Options, outputs: Sequence[Output]) -> None:
    to_stdout = sum(output.dest is sys.stdout.buffer for output in outputs)
    if to_stdout and (to_stdout > 1 or options.as_json or sys.stdout.isatty()):
        raise BuildKitError(
            "standard output is a terminal, or is needed for something else",
            "name a file, as in --output oci=app.tar",
        )
    for path in (options.iidfile, options.metadata_file):
        if path and not path.parent.is_dir():
            raise BuildKitError(f"cannot write {path}: its directory does not exist")


def _is_load(output: Output) -> bool:
    """Return whether an output stores the image in dockerd, as --load does."""
    return output.type == "docker" and output.dest is None


def _prepare(options: Options, empty: Path, outputs: list[Output]) -> Callable[[Client], Result]:
    """Return the function that builds with a client.

    The options are parsed now, so that a mistake is reported before a daemon starts. `empty` is an
    empty directory, which is the context when the context is given as `-`.
    """
    here = Path()
    env = os.environ
    source = _dockerfile(options, empty)
    with_names = partial(
        flags.named, tags=options.tags, extra=flags.annotation_attrs(options.annotations)
    )
    with_names(outputs)  # This call only checks the names.
    secrets = dict(flags.secret(text, here, env) for text in options.secrets)
    ssh = dict(flags.ssh(text, here, env) for text in options.agents)
    cache_from = [flags.cache("--cache-from", text, here) for text in options.cache_from]
    cache_to = [flags.cache("--cache-to", text, here) for text in options.cache_to]

    def build(client: Client) -> Result:
        # Only a running dockerd stores images. `host_network` rules out the private daemon, the
        # only one whose steps are on the host's network by default.
        has_store = client.daemon.is_docker and not client.daemon.host_network
        if any(map(_is_load, outputs)) and not has_store:
            raise BuildKitError(
                "only a running dockerd can store the image",
                "use --output docker=app.tar, and then `podman load` or `docker load`",
            )
        wanted = [
            replace(output, type="image") if _is_load(output) else output for output in outputs
        ]
        if not wanted and has_store:
            wanted = [Output("image")]
        with _display(options) as progress:
            result = client.build(
                source,
                outputs=with_names(wanted),
                secrets=secrets,
                ssh=ssh,
                cache_from=cache_from,
                cache_to=cache_to,
                allow=_split(options.allow),
                progress=progress,
            )
        if not wanted and not cache_to:
            _say("warning: the result is only in the build cache; add --output or --push")
        return result

    return build


def _dockerfile(options: Options, empty: Path) -> Dockerfile:
    file, text = _file_or_text(options.context, options.file)
    location = _context_location(options.context, empty)
    args = flags.pairs("--build-arg", options.args, os.environ)
    if epoch := os.environ.get("SOURCE_DATE_EPOCH"):
        args.setdefault("SOURCE_DATE_EPOCH", epoch)
    attrs = {
        "add-hosts": flags.hosts(options.hosts),
        "shm-size": str(flags.size("--shm-size", options.shm_size)) if options.shm_size else "",
        "ulimit": ",".join(options.ulimits),
    }
    shorthands = {"provenance": options.provenance, "sbom": options.sbom}
    given_attrs = {name: value for name, value in attrs.items() if value}
    return Dockerfile(
        location,
        file=Path(file) if file else None,
        text=text,
        target=options.target,
        args=args,
        labels=flags.pairs("--label", options.labels, None),
        contexts=dict(flags.context(given, Path()) for given in options.contexts),
        platforms=_split(options.platforms),
        network=options.network,
        no_cache=options.no_cache or _split(options.no_cache_filter),
        pull=options.pull,
        source_date_epoch=options.timestamp,
        attrs=given_attrs | flags.attestations(options.attest, shorthands),
    )


def _file_or_text(context: str, file: str | None) -> tuple[str | None, bytes | None]:
    """Return the Dockerfile's path, or its text if that comes from standard input or a pipe."""
    if context == "-" and file == "-":
        raise BuildKitError("standard input cannot be both the context and the Dockerfile")
    if "-" in (context, file):
        text = sys.stdin.buffer.read()
        # Docker also takes the context as an archive on standard input, which is not supported. The
        # signs of that are a NUL byte, or a Dockerfile that is named separately.
        if b"\0" in text or (file and file != "-"):
            raise BuildKitError("standard input can be only a Dockerfile", _ARCHIVE_HINT)
        return None, text
    if file and Path(file).is_fifo():
        return None, Path(file).read_bytes()
    return file, None


def _context_location(context: str, empty: Path) -> Path | str:
    if context == "-":
        return empty
    if is_url(context):
        return context
    if not os.path.isdir(context):
        raise BuildKitError(f"the context {context!r} is not a directory")
    return Path(context)


def _split(texts: Sequence[str]) -> list[str]:
    return [word for text in texts for word in text.split(",") if word]


def _on_some_daemon(
    options: Options, build: Callable[[Client], Result], outputs: Sequence[Output]
) -> Result:
    """Build in the chosen daemon. If none is chosen, prefer a running one that is able to."""
    chosen = options.builder or os.environ.get("BUILDKIT_HOST")
    tls_files = (options.tlscacert, options.tlscert, options.tlskey)
    if any(tls_files) and chosen in (None, "", PRIVATE):
        raise BuildKitError("the TLS options need --builder tcp://HOST:PORT")
    if chosen and chosen != PRIVATE:
        with Client(chosen, tls=Tls(*tls_files) if any(tls_files) else None) as client:
            return build(client)
    if chosen:
        return _on_private_daemon(options, build, reason="")
    try:
        client = Client(find_daemon())
    except DaemonError as error:
        if any(map(_is_load, outputs)):
            raise
        reason = f", because {error.message}"
    else:
        try:
            with client:
                return build(client)
        except MissingFeature as error:
            # A result that stays in the running daemon cannot come from the private one.
            if _stays_in_daemon(outputs):
                raise
            reason = f", because {error.message}"
    return _on_private_daemon(options, build, reason)


def _stays_in_daemon(outputs: Sequence[Output]) -> bool:
    return not outputs or any(_is_load(output) or output.type == "image" for output in outputs)


def _on_private_daemon(options: Options, build: Callable[[Client], Result], reason: str) -> Result:
    with ExitStack() as stack:
        with ExitStack() as waiting:
            if not _is_quiet(options):
                waiting.enter_context(spinner(f"starting a private BuildKit daemon{reason}"))
            packages = lock.load(repo_root() / "os/packages/packages.lock").subset(daemon.SET)
            tree = toolstree.materialise(packages, store_dir())
            on_wait = partial(_say, "waiting for another build that uses the private daemon")
            private = daemon.private_daemon(tree, private_state(), on_wait=on_wait)
            client = stack.enter_context(private)
        return build(client)


def _is_quiet(options: Options) -> bool:
    return options.quiet or options.progress in ("quiet", "rawjson")


@contextmanager
def _display(options: Options) -> Iterator[Callable[[Event], None] | None]:
    """Yield the display of progress. After a failure, show the output and the lines at fault."""
    mode = _progress_mode(options)
    try:
        if mode == "tty":
            with TerminalProgress(Console(stderr=True)) as live:
                yield live
        elif mode == "plain":
            yield PlainProgress(_say)
        else:
            yield _print_event if mode == "rawjson" else None
    except BuildError as error:
        if mode != "rawjson":
            _print_failure(error)
        raise


def _progress_mode(options: Options) -> str:
    mode = "quiet" if options.quiet else options.progress
    if mode == "auto":
        mode = "tty" if sys.stderr.isatty() and os.environ.get("TERM") != "dumb" else "plain"
    return mode


def _print_failure(error: BuildError) -> None:
    excerpt = error.location.excerpt() if error.location else []
    if error.log or excerpt:
        separator = [""] if error.log and excerpt else []
        _say("\n".join(("", *error.log, *separator, *excerpt)))


def _print_event(event: Event) -> None:
    fields = asdict(event)
    if isinstance(event, Log):
        fields["data"] = base64.b64encode(event.data).decode()
    _say(json.dumps({"type": type(event).__name__.lower(), **fields}))


def _metadata(result: Result) -> dict[str, object]:
    """Return the metadata as buildx writes it, with the documents in it decoded."""
    document: dict[str, object] = dict(result.metadata)
    for key, value in result.metadata.items():
        with suppress(ValueError):
            decoded = json.loads(base64.b64decode(value, validate=True))
            if isinstance(decoded, dict):
                document[key] = decoded
    return document


def _say(line: str) -> None:
    click.echo(line, err=True)
