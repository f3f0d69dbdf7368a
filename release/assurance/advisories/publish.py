"""Publish the advisories of some releases, in one transaction.

An audit compares a release with *feeds* of vulnerabilities, such as Debian's security tracker. It
gives a `Draft` for each flavor of the release. From a draft come two VEX *documents* (OpenVEX and
CSAF) for scanners, and a *list* of vulnerabilities for machines. These files do not depend on the
channel, so a promotion copies them. These rules hold after every publication:

- A VEX document gets a new revision only if its content has changed, and in no channel does its
  revision go back.
- A published list is not replaced by one from older feeds, or from feeds that seem incomplete,
  unless the caller passes `force`.
- Releases that were not audited keep their files. Each list has `as_of`, the date of its feeds, so
  a reader can see how old it is.

Each channel also publishes an Atom feed and a CSAF feed of its advisories. `update_feeds` and
`_feeds` are about those two, and not about the audit's inputs.
"""

import datetime
import hashlib
import json
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from tuf.api.metadata import TargetFile

from release.assurance.advisories import atom, csaf, names, openvex
from release.assurance.advisories.statements import Draft, with_first_times
from release.assurance.audit.model import LINUX, PYPI
from release.repository import RefusedError, Repository, RepositoryError, State, Store, supplements
from release.repository.edit import Edit
from release.repository.repository import retried
from release.repository.supplements import DECISIONS, Change, File
from release.rules.requests import RecordDecisions
from services.lib.release.version import Version, parse_version
from services.lib.text.times import rfc3339
from services.lib.trust import MetadataError, vulnerabilities
from services.lib.trust.layout import (
    ADVISORIES,
    MAX_RECENT_RELEASES,
    VULNERABILITIES,
    Channel,
    custom_fields,
    parse_time,
)
from services.lib.trust.vulnerabilities import Assessment
from tools.brand import Brand

MAX_RELEASES = 50
"""The most releases of a channel that keep their lists.

There is a limit because each machine downloads the TUF role that names all lists of its channel.
"""
_MIN_VANISHED = 3
"""Fewer vanished vulnerabilities than this do not make a feed seem incomplete. See `shrinkage`."""
_FORCE = "pass --force to publish what these feeds say"
_EPOCH = datetime.datetime.fromtimestamp(0, datetime.UTC)


@dataclass(frozen=True, slots=True)
class Outcome:
    """What was published about one flavor of a release."""

    draft: Draft
    channels: tuple[str, ...]
    revision: int
    changed: bool


@retried
def publish(
    repository: Repository,
    brand: Brand,
    drafts: Sequence[Draft],
    channels: Collection[str],
    now: datetime.datetime,
    *,
    force: bool = False,
    decisions: RecordDecisions | None = None,
) -> list[Outcome]:
    """Publish each draft in those of `channels` that offer its release.

    `force` accepts feeds that are older than the last ones, or that seem to be incomplete.
    `decisions` are the vendor's verdicts on vulnerabilities (audit.toml) that the drafts rest on.

    Raises:
        StrakeError: nothing was published.
    """
    _require_urls(brand, channels)
    store = repository.store
    with store.transaction() as transaction:
        edit = repository.edit(transaction, now)
        if decisions:
            repository.change(edit, decisions, now)
        offered = {name: _channel(edit, name) for name in channels}
        documents, lists = (
            {name: Change(store, edit, transaction, name, kind) for name in channels}
            for kind in (ADVISORIES, VULNERABILITIES)
        )
        first_times = _first_times(store, edit.state) if drafts else {}
        decisions_revision = edit.published.decisions.revision if decisions else 0
        outcomes = []
        for draft in drafts:
            offering = tuple(
                name for name, channel in offered.items() if channel.offer(draft.version)
            )
            if not offering:
                continue  # It was withdrawn during the audit.
            listing = _list(draft, first_times, decisions_revision)
            if not force:
                _refuse_worse(store, draft, listing, [lists[name] for name in offering])
            files, changed = _documents(store, edit.state, brand, draft, offering, now)
            for name in offering:
                lists[name].put(listing)
                for file in files:
                    documents[name].put(file)
            revision = int(files[0].fields["revision"])
            outcomes.append(Outcome(draft, offering, revision, changed))
        for name, channel in offered.items():
            _drop_old(channel, documents[name], lists[name])
            for file in _feeds(store, brand, channel, documents[name], lists[name], now):
                documents[name].put(file)
            documents[name].finish()
            lists[name].finish()
        repository.publish(edit)
    return outcomes


def update_feeds(
    repository: Repository, brand: Brand, channels: Iterable[str], now: datetime.datetime
) -> None:
    """Render the Atom and CSAF feeds again after a withdrawal or a promotion.

    A channel that has never published advisories is skipped.

    Raises:
        StrakeError: nothing was published.
    """
    state = repository.state()
    if advised := [name for name in channels if state and ADVISORIES in state.supplements(name)]:
        publish(repository, brand, (), advised, now)


def as_of(state: State, channel: str) -> datetime.datetime | None:
    """Return the date of the feeds behind a channel's newest advisories, if it has any."""
    files = supplements.listed(state, channel, VULNERABILITIES).values()
    return max((parse_time(_fields(file).get("as_of")) for file in files), default=None)


def _require_urls(brand: Brand, channels: Iterable[str]) -> None:
    for name in channels:
        if name not in brand.channels:
            raise RepositoryError(
                f"the advisories of {name} need its URL, which brand.toml lacks",
                f"use a branch that has [channels.{name}], or name only the other channels",
            )


def _channel(edit: Edit, name: str) -> Channel:
    edit.refuse_test_keys(name)
    channel = edit.state.channel(name)
    if channel is None:
        raise RepositoryError(f"the repository has no channel {name}", command="./strake channels")
    return channel


def _list(draft: Draft, first_times: Mapping[str, str], decisions_revision: int) -> File:
    """Return a draft's list of vulnerabilities, as the file that machines download.

    `first_times` comes from `_first_times`. `decisions_revision` records which revision of the
    vendor's verdicts the audit has used, and is 0 if the caller has passed none.
    """
    return File(
        vulnerabilities.file_name(draft.version, draft.flavor),
        with_first_times(draft.assessment, first_times).encode(),
        draft.version,
        {
            "flavor": draft.flavor,
            "as_of": rfc3339(draft.assessment.as_of),
            DECISIONS: decisions_revision,
        },
    )


def _refuse_worse(store: Store, draft: Draft, listing: File, lists: Iterable[Change]) -> None:
    """Raise RefusedError if `listing` would replace a list from newer or more complete feeds."""
    for published in lists:
        if old := published.files.get(listing.name):
            _refuse_older(listing, old)
            _refuse_shrunken(draft, _assessment(store, old))


def _refuse_older(listing: File, old: TargetFile) -> None:
    if (before := _fields(old)["as_of"]) > listing.fields["as_of"]:
        raise RefusedError(
            f"the advisories of {listing.version} rest on feeds of {before}, which are newer"
            f" than these, of {listing.fields['as_of']}; nothing was published",
            f"use current feeds, or {_FORCE}",
        )


def _refuse_shrunken(draft: Draft, old: Assessment | None) -> None:
    if problem := shrinkage(draft, old):
        raise RefusedError(
            f"{problem}; nothing was published", f"check that the feeds are complete, or {_FORCE}"
        )


def shrinkage(draft: Draft, old: Assessment | None, version: Version | None = None) -> str:
    """Return a message if a draft's feeds seem to be incomplete, and otherwise "".

    `old` is a published list. A release never changes, so if its known vulnerabilities vanish, a
    feed was probably cut short. The feeds count as incomplete in two cases:

    - They no longer mention a vulnerability of a Python package. One is enough, because the Python
      feed (OSV) keeps even withdrawn records.
    - More than half of the other vulnerabilities have vanished, and at least three. So 6 of 10 are
      too many, but 5 of 10 and 2 of 2 are not. The kernel and the Debian packages are counted
      separately, because each has its own feed.

    If `old` belongs to another release than the draft, `version` names that release in the message.
    """
    published = old.vulnerabilities if old else ()
    in_python_packages = {entry.id for entry in published if entry.package.startswith(PYPI)}
    if lost := in_python_packages - draft.python_ids:
        return (
            f"{version or draft.version} has published vulnerabilities in Python packages, and no "
            f"Python feed mentions {len(lost)} of them, such as {min(lost)}"
        )
    for is_kernel, where in ((True, "its kernel"), (False, "its packages")):
        before = {
            entry.id
            for entry in published
            if (entry.package == LINUX) is is_kernel and not entry.package.startswith(PYPI)
        }
        vanished = sum(not draft.assessment.mentions(name) for name in before)
        if vanished >= _MIN_VANISHED and 2 * vanished > len(before):
            return (
                f"{version or draft.version} has {len(before)} published "
                f"vulnerabilities in {where},"
                f" and these feeds do not mention {vanished} of them"
            )
    return ""


def _first_times(store: Store, state: State) -> dict[str, str]:
    """Return the time at which each vulnerability was first published, for any release."""
    files = {
        file.hashes["sha256"]: file
        for channel in state.channel_names()
        for file in supplements.listed(state, channel, VULNERABILITIES).values()
    }
    first: dict[str, str] = {}
    for assessment in filter(None, (_assessment(store, file) for file in files.values())):
        for entry in assessment.vulnerabilities:
            first[entry.id] = min(entry.since, first.get(entry.id, entry.since))
    return first


def _assessment(store: Store, file: TargetFile) -> Assessment | None:
    with suppress(MetadataError):
        return vulnerabilities.decode(supplements.read(store, file) or b"", file.path)
    return None


def _documents(
    store: Store,
    state: State,
    brand: Brand,
    draft: Draft,
    channels: Collection[str],
    now: datetime.datetime,
) -> tuple[list[File], bool]:
    """Return the OpenVEX and the CSAF document, and whether they are a new revision.

    If any channel already has the two documents with the same content, they are reused, unless that
    would lower the revision in one of `channels`. For example, beta has revision 1, and alpha has
    revision 2. A new audit finds the content of revision 1 again. If `channels` is only beta,
    revision 1 is reused. If `channels` includes alpha, that content is published as revision 3.
    """
    identifier = names.document_id(brand.id, draft.version, draft.flavor)
    file_names = names.openvex(identifier), names.csaf(identifier)
    # The digest covers the documents with a fixed date and revision, so only real changes alter it.
    undated = [openvex.document(brand, draft, 0, _EPOCH), csaf.document(brand, draft, [""])]
    content_digest = hashlib.sha256(_encode(undated)).hexdigest()[:32]
    published = _published_pairs(state, file_names)
    lowest_revision = max(
        (_revision(published[name]) for name in channels if name in published), default=0
    )
    newest_first = sorted(published.values(), key=_revision, reverse=True)
    for pair in newest_first:
        fields = _fields(pair[0])
        if fields["content"] == content_digest and _revision(pair) >= lowest_revision:
            texts = [supplements.read(store, file) or b"" for file in pair]
            if all(texts):
                return _files(file_names, texts, draft.version, fields), False
    earlier_times = _history(store, newest_first[0]) if newest_first else []
    times = [*earlier_times, rfc3339(now)]
    made = [openvex.document(brand, draft, len(times), now), csaf.document(brand, draft, times)]
    fields = {
        "flavor": draft.flavor,
        "id": identifier,
        "content": content_digest,
        "revision": len(times),
        "published": times[0],
        "updated": times[-1],
    }
    return _files(file_names, [_encode(document) for document in made], draft.version, fields), True


def _published_pairs(state: State, file_names: Sequence[str]) -> dict[str, list[TargetFile]]:
    """Return the pair of documents (OpenVEX, CSAF) of each channel that has both."""
    published = {}
    for channel in state.channel_names():
        files = supplements.listed(state, channel, ADVISORIES)
        if all(name in files for name in file_names):
            published[channel] = [files[name] for name in file_names]
    return published


def _files(
    file_names: Sequence[str], texts: Sequence[bytes], version: Version, fields: Mapping[str, Any]
) -> list[File]:
    return [File(name, text, version, fields) for name, text in zip(file_names, texts, strict=True)]


def _revision(pair: Sequence[TargetFile]) -> int:
    return int(_fields(pair[0])["revision"])


def _history(store: Store, pair: Sequence[TargetFile]) -> list[str]:
    """Return the time of each revision of a published pair of documents, oldest first.

    The times are in the CSAF document. If that file is missing or damaged, the TUF metadata still
    has the times of the first and the last revision. The last time then also stands for those in
    between.
    """
    csaf_file = pair[1]
    if data := supplements.read(store, csaf_file):
        history = json.loads(data)["document"]["tracking"]["revision_history"]
        return [revision["date"] for revision in history]
    fields = _fields(csaf_file)
    return [fields["published"], *[fields["updated"]] * (_revision(pair) - 1)]


def _drop_old(channel: Channel, documents: Change, lists: Change) -> None:
    """Remove the lists and documents that a channel no longer needs.

    The lists of the newest `MAX_RELEASES` releases stay. That includes withdrawn releases, which
    machines may still run. A release's documents stay while the release is offered or has a list.
    Files without a version are the Atom and CSAF feeds, which the caller renders again.
    """
    listed = sorted({_version(file) for file in lists.files.values()}, reverse=True)[:MAX_RELEASES]
    lists.files = {name: file for name, file in lists.files.items() if _version(file) in listed}
    kept = {*listed, *(offer.version for offer in channel.offers)}
    documents.files = {
        name: file
        for name, file in documents.files.items()
        if "version" in _fields(file) and _version(file) in kept
    }


def _feeds(
    store: Store,
    brand: Brand,
    channel: Channel,
    documents: Change,
    lists: Change,
    now: datetime.datetime,
) -> Iterator[File]:
    """Yield a channel's Atom feed, CSAF feed and CSAF provider metadata, if it has any entries."""
    entries = {
        fields["id"]: csaf.FeedEntry(
            fields["id"],
            csaf.title(brand, fields["version"], fields["flavor"]),
            fields["published"],
            fields["updated"],
        )
        for fields in map(_fields, documents.files.values())
    }
    newest_first = sorted(
        entries.values(), key=lambda entry: (entry.updated, entry.id), reverse=True
    )
    releases = []
    for offer in channel.offers[:MAX_RECENT_RELEASES]:
        flavors = {
            str(_fields(file)["flavor"]): assessment
            for file in lists.files.values()
            if _version(file) == offer.version and (assessment := _assessment(store, file))
        }
        if flavors:
            releases.append((offer, flavors))
    if releases or channel.withdrawn:
        yield File(names.ATOM, atom.render(brand, channel.name, releases, now, channel.withdrawn))
        yield File(names.CSAF_FEED, _encode(csaf.feed(brand, channel.name, newest_first, now)))
        yield File(names.CSAF_PROVIDER, _encode(csaf.provider_metadata(brand, channel.name, now)))


def _fields(file: TargetFile) -> dict[str, Any]:
    return dict(custom_fields(file.custom))


def _version(file: TargetFile) -> Version:
    return parse_version(_fields(file)["version"])


def _encode(document: object) -> bytes:
    return json.dumps(document, separators=(",", ":"), sort_keys=True).encode() + b"\n"
