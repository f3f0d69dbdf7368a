"""POST /build-image, GET /builds, and the findings of `gear clean`."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from services.containers import urls
from services.containers.api.errors import Invalid
from services.containers.api.messages import Request, Response, known_fields
from services.containers.build import builder, history, own_store, source
from services.containers.build.spec import Spec
from services.containers.build.steps import DEFAULT_TIMEOUT_S
from services.containers.lifecycle.clean import Finding
from services.lib import files


def build_image(request: Request) -> Response:
    """Build an image from the source that the request names."""
    fields = known_fields(
        request.json(),
        "the request",
        Name=str,
        Source=str,
        Ref=str,
        Tag=str,
        BaseImage=str,
        RuntimeImage=str,
        Environment=dict,
        ScriptsUrl=str,
        Test=str,
        Clean=bool,
        RemovePreviousImage=bool,
        Verbose=bool,
        CallbackUrl=str,
        Timeout=int,
        Engine=str,
    )
    for name in ("Source", "Tag"):
        if not fields.get(name):
            raise Invalid(f"the request has no {name}")
    if fields.get("RuntimeImage"):
        raise Invalid("RuntimeImage is not supported", "use a Containerfile with several stages")
    spec = Spec(
        fields["Tag"],
        fields.get("BaseImage", ""),
        fields.get("Environment", {}),
        scripts_url=fields.get("ScriptsUrl", ""),
        test=fields.get("Test", ""),
        clean=fields.get("Clean", False),
        remove_previous=fields.get("RemovePreviousImage", False),
        verbose=fields.get("Verbose", False),
        callback_url=fields.get("CallbackUrl", ""),
        timeout_s=fields.get("Timeout", DEFAULT_TIMEOUT_S),
        engine=fields.get("Engine", ""),
    )
    location, ref = _location(fields["Source"], fields.get("Ref", ""))
    fetch = partial(source.fetch, location, ref)
    build_id = fields.get("Name") or request.id
    entry = builder.build(spec, urls.shown(location), fetch, request.progress, build_id)
    return Response(entry, f"Built {entry['Tag']} ({entry['Image'][:12]})\n", prefer_text=True)


def _location(text: str, ref: str) -> tuple[str, str]:
    """Return the checked location and ref. A URL can end with `#REF`."""
    urls.parse_http(text)
    if source.is_git_url(text) and "#" in text.rpartition("@")[2]:
        text, _, fragment = text.rpartition("#")
        if ref and fragment not in ("", ref):
            raise Invalid(f"the URL names the ref {fragment}, but {ref} is also given")
        ref = ref or fragment
    source.check_location(text)
    if ref:
        source.check_ref(ref)
    return text, ref


def list_builds(request: Request) -> Response:
    """List the recorded builds."""
    return Response({"Builds": history.entries()})


def findings() -> Iterator[Finding]:
    for path in history.leftovers():
        yield Finding(f"{path} is left from an interrupted build", partial(files.remove_tree, path))
    for path in own_store.unused():
        problem = f"the build cache {path} has not been used for a month"
        yield Finding(problem, partial(files.remove_tree, path))
