"""The client of BuildKit's service Control."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any, Self

import grpc

from services.lib.buildkit import content, credentials, failure, receive, send
from services.lib.buildkit.connection import CONTROL, Connection, Tls, find_daemon
from services.lib.buildkit.errors import BuildError, BuildKitError, DaemonError
from services.lib.buildkit.llb import State
from services.lib.buildkit.plan import Daemon, SolvePlan
from services.lib.buildkit.progress import Event, Notice, events
from services.lib.buildkit.session import Session, file_error
from services.lib.buildkit.specs import Cache, Dockerfile, Graph, Output, Result
from services.lib.buildkit_api import control_pb2 as pb

_LABEL = "org.mobyproject.buildkit.worker"
_LAST_EVENTS_S = 30.0
"""How long the last events may take after the end of a build."""
_NO_EVENTS_S = 1.0
"""The same if there was no event yet: a request that is refused at once never gets any."""


class Client:
    """A connection to a daemon. Its methods block, and several threads may build at once.

    Args:
        address: `unix:///PATH` or `tcp://HOST:PORT`. The default comes from `find_daemon`.
        tls: the certificates for a buildkitd that uses TLS.
        timeout: the time in seconds that the daemon may take to accept a connection.
        host_network: whether steps use the host's network unless they ask for none.

    Attributes:
        daemon: the daemon's kind and platforms.

    Raises:
        DaemonError: there is no BuildKit at the address.
    """

    def __init__(
        self,
        address: str | None = None,
        *,
        tls: Tls | None = None,
        timeout: float = 30.0,
        host_network: bool = False,
    ) -> None:
        self.address = address or find_daemon()
        self._connection = Connection(self.address, tls, timeout)
        try:
            self.daemon = self._describe(timeout, host_network)
        except BaseException:
            self.close()
            raise

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the connection, which cancels running builds."""
        self._connection.close()

    def build(
        self,
        source: Dockerfile | Graph | State,
        *,
        outputs: Sequence[Output] = (),
        secrets: Mapping[str, bytes | Path] | None = None,
        ssh: Mapping[str, Path] | None = None,
        logins: credentials.Logins = credentials.stored_login,
        cache_from: Sequence[Cache] = (),
        cache_to: Sequence[Cache] = (),
        allow: Sequence[str] = (),
        deny: Sequence[str] = (),
        progress: Callable[[Event], object] | None = None,
        timeout: float | None = None,
    ) -> Result:
        """Run a build. An archive replaces an earlier file only if the whole build succeeds.

        Args:
            outputs: where the result goes. Without any, it stays in the daemon's cache.
            secrets: values or files, by ID.
            ssh: the sockets of SSH agents, by ID. The usual ID is `default`.
            logins: returns the login for a registry's host.
            allow: entitlements, such as `security.insecure`.
            deny: patterns of sources that the daemon must not fetch, such as `docker-image://*`.
            progress: called on the calling thread. If it raises, the build is cancelled.
            timeout: the time in seconds after which the build is cancelled.

        Raises:
            BuildError: the build failed.
            DaemonError: the connection was lost, or the daemon lacks a feature.
            BuildKitError: an argument is invalid, or a local file cannot be read or written.
        """
        report = progress or (lambda _: None)
        with _resources() as resources:
            plan = SolvePlan(self.daemon, resources)
            _guarded(lambda: _fill(plan, source, outputs, allow, deny))
            _guarded(lambda: plan.add_caches(cache_from, cache_to))
            delivered: set[int] = set()
            session = Session(
                [
                    *send.methods(plan.directories),
                    *receive.methods(plan.targets, delivered),
                    *content.methods(plan.stores),
                    *credentials.login_methods(logins),
                    *credentials.secret_methods(secrets or {}),
                    *credentials.ssh_methods(ssh or {}),
                ]
            )
            for text in plan.notices:
                report(Notice(text))
            result = self._run(plan, session, report, timeout)
            if missing := plan.targets.keys() - delivered:
                raise session.failure or DaemonError(
                    f"the daemon did not deliver the {outputs[min(missing)].type} output",
                    "several outputs at once need BuildKit 0.13" if len(outputs) > 1 else "",
                )
            _guarded(lambda: plan.finish(result))
        return result

    def _describe(self, timeout: float, host_network: bool) -> Daemon:
        list_workers = self._connection.channel.unary_unary(
            f"{CONTROL}/ListWorkers", bytes, pb.ListWorkersResponse.FromString
        )
        try:
            workers = list_workers(b"", timeout=timeout).workers
        except grpc.RpcError as error:
            raise DaemonError(
                f"no BuildKit answers at {self.address}: {error.details()}",
                "check the address, and the certificates if the daemon uses TLS",
            ) from None
        if not workers or not workers[0].platforms:
            raise DaemonError(f"the daemon at {self.address} has no worker")
        platforms = (
            "/".join(filter(None, (platform.os, platform.architecture, platform.variant)))
            for platform in workers[0].platforms
        )
        labels = workers[0].labels
        # A dockerd behind TLS is recognized only by its worker's label. It names a snapshotter only
        # if it uses the containerd image store.
        is_docker = self._connection.is_docker or f"{_LABEL}.moby.host-gateway-ip" in labels
        return Daemon(
            platforms=tuple(dict.fromkeys(platforms)),
            is_docker=is_docker,
            is_limited=is_docker and f"{_LABEL}.snapshotter" not in labels,
            host_network=host_network,
        )

    def _run(
        self,
        plan: SolvePlan,
        session: Session,
        report: Callable[[Event], object],
        timeout: float | None,
    ) -> Result:
        recorder = failure.Recorder()
        solve = self._connection.channel.unary_unary(
            f"{CONTROL}/Solve", pb.SolveRequest.SerializeToString, pb.SolveResponse.FromString
        )
        tunnel = self._connection.open_session(plan.request.session, plan.shared_key, session.paths)
        with session.serving(tunnel):
            call = solve.future(plan.request, timeout=timeout)
            try:
                self._follow(plan.request.ref, call, (recorder, report))
                return Result(dict(call.result().exporter_response))
            except grpc.RpcError as error:
                raise session.failure or self._explain(error, plan, recorder, timeout) from None
            except grpc.FutureCancelledError:
                raise BuildError("the build was cancelled") from None
            finally:
                call.cancel()

    def _follow(
        self, ref: str, solve: grpc.Future[Any], listeners: Sequence[Callable[[Event], object]]
    ) -> None:
        """Pass on the events of a build until it ends."""
        status = self._connection.channel.unary_stream(
            f"{CONTROL}/Status", pb.StatusRequest.SerializeToString, pb.StatusResponse.FromString
        )
        solved = threading.Event()
        has_events = threading.Event()
        solve.add_done_callback(lambda _: solved.set())

        def cancel_if_late(stream: grpc.RpcContext, ended: threading.Event) -> None:
            """Cancel the stream unless it ends soon after the build."""
            solved.wait()
            if ended.wait(_NO_EVENTS_S):
                return
            if has_events.is_set() and ended.wait(_LAST_EVENTS_S):
                return
            stream.cancel()

        while True:
            stream = status(pb.StatusRequest(ref=ref))
            ended = threading.Event()
            threading.Thread(target=cancel_if_late, args=(stream, ended), daemon=True).start()
            try:
                for response in stream:
                    has_events.set()
                    _pass_on(response, listeners)
                return
            except grpc.RpcError:
                # The daemon may not know the build yet. Any other failure also ends Solve.
                if has_events.is_set() or solved.wait(0.2):
                    return
            finally:
                ended.set()
                stream.cancel()

    def _explain(
        self,
        error: grpc.RpcError,
        plan: SolvePlan,
        recorder: failure.Recorder,
        timeout: float | None,
    ) -> BuildKitError:
        trailers: Any = error.trailing_metadata() or ()
        details = dict(trailers).get("grpc-status-details-bin", b"")
        if error.code() == grpc.StatusCode.DEADLINE_EXCEEDED and timeout and not details:
            return BuildError(f"the build was stopped after {timeout:g} s")
        if error.code() == grpc.StatusCode.UNAVAILABLE and not details:
            return DaemonError(
                f"the connection to the daemon was lost: {error.details()}", "see the daemon's log"
            )
        return failure.explain(error.details() or "", details, recorder.log(), plan.file_names)


def _pass_on(response: pb.StatusResponse, listeners: Sequence[Callable[[Event], object]]) -> None:
    for event in events(response):
        for listener in listeners:
            listener(event)


def _fill(
    plan: SolvePlan,
    source: Dockerfile | Graph | State,
    outputs: Sequence[Output],
    allow: Sequence[str],
    deny: Sequence[str],
) -> None:
    if isinstance(source, Dockerfile):
        plan.set_dockerfile(source)
    else:
        plan.set_graph(source if isinstance(source, Graph) else Graph(source))
    for output in outputs:
        plan.add_output(output)
    for entitlement in allow:
        plan.allow(entitlement)
    for pattern in deny:
        plan.request.source_policy.version = 1
        rule = plan.request.source_policy.rules.add(action=pb.SourcePolicy.DENY)
        rule.selector.identifier = pattern


@contextmanager
def _resources() -> Iterator[ExitStack]:
    """Yield an `ExitStack` for the files of a build.

    If the build fails, an OSError from closing them is dropped, so that it does not hide the cause.
    """
    stack = ExitStack()
    try:
        yield stack
    except BaseException as error:
        with suppress(OSError):
            stack.__exit__(type(error), error, error.__traceback__)
        raise
    _guarded(stack.close)


def _guarded(action: Callable[[], None]) -> None:
    """Run `action`, and raise its file and encoding errors as BuildKitError."""
    try:
        action()
    except OSError as error:
        raise file_error(error) from error
    except UnicodeError as error:
        raise BuildKitError("an option of the build is not valid UTF-8") from error
