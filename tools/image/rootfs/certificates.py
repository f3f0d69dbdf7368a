"""The system CA store and /etc/ca-certificates.conf, which the package's postinst would create.

That file is the *selection*: it lists the shipped certificates, with `!` before a distrusted one.
The *bundle* is one file with all trusted certificates, and the *store* is the directory that has a
symlink for each. An overlay's own certificates are files in the store or in `_ANCHORS`.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from services.lib.certificates import ca_store
from tools.image.errors import ImageError
from tools.image.tree.nodes import Kind, Node, content, file, symlink

ORIGIN = "ca-certificates"
_SHIPPED, _STORE, _BUNDLE, _SELECTION = (
    path.lstrip("/")
    for path in (ca_store.SHIPPED, ca_store.STORE, ca_store.BUNDLE, ca_store.SELECTION)
)
_ANCHORS = "etc/pki/ca-trust/source/anchors"
_HEADER = """\
# The CA certificates in /usr/share/ca-certificates. To distrust one, put ! before its name and run
# update-ca-certificates. Updates add and remove lines, and keep your choices.
"""


def nodes(tree: Mapping[str, Node]) -> Iterator[Node]:
    """Yield the selection, the bundle and the symlinks for all certificates in the tree.

    An overlay can add certificates where an administrator would, and can distrust shipped ones with
    `!` lines in its own /etc/ca-certificates.conf.

    Raises:
        ImageError: the tree has no certificates.
        CertificateError: a certificate is invalid.
    """
    names = [path.removeprefix(f"{_SHIPPED}/") for path in _certificate_files(tree, _SHIPPED)]
    if not names:
        raise ImageError(f"no certificates in /{_SHIPPED}", "add ca-certificates to the image")
    given = content(tree, _SELECTION).decode().splitlines() if _SELECTION in tree else []
    denied = {line.strip()[1:] for line in given if line.lstrip().startswith("!")}
    if unknown := sorted(denied - set(names)):
        raise ImageError(f"/{_SELECTION} distrusts {unknown[0]}, which is not in /{_SHIPPED}")
    lines = "".join(f"{'!' if name in denied else ''}{name}\n" for name in names)
    yield file(_SELECTION, (_HEADER + lines).encode(), ORIGIN)

    in_store = _certificate_files(tree, _STORE)
    paths = [f"{_SHIPPED}/{name}" for name in names if name not in denied]
    paths += [*_certificate_files(tree, _ANCHORS), *in_store]
    sources = [ca_store.parse(f"/{path}", content(tree, path)) for path in paths]
    yield file(_BUNDLE, ca_store.bundle(sources), ORIGIN)
    used_names = {path.rpartition("/")[2] for path in in_store}
    for name, target in ca_store.links(sources, used_names).items():
        yield symlink(f"{_STORE}/{name}", target, ORIGIN)


def _certificate_files(tree: Mapping[str, Node], directory: str) -> list[str]:
    return sorted(
        path
        for path, node in tree.items()
        if path.startswith(f"{directory}/") and path.endswith(ca_store.STORE_SUFFIXES)
        if node.kind in (Kind.FILE, Kind.HARDLINK) and path != _BUNDLE
    )
