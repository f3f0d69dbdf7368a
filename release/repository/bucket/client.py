"""The requests to one bucket.

Every object gets the headers for its name, and its SHA-256 as user metadata. Another program that
overwrites the object drops that digest, so its presence shows that we wrote the content.

The bucket must be strongly consistent, as all three services are: a read sees every earlier write.
"""

__lazy_modules__ = ["obstore", "obstore.store"]

import datetime
import hashlib
import html
import re
import secrets
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING, TypeVar

from obstore import exceptions
from obstore.store import ObjectStore

from release.repository.bucket import headers, providers
from release.repository.bucket.errors import (
    BucketError,
    ChecksumRequiredError,
    ConditionRefusedError,
    NoReplyError,
)
from services.lib.runtime.retry import Backoff
from services.lib.text.controls import printable

if TYPE_CHECKING:  # These exist only in the stubs.
    from obstore import ObjectMeta, PutMode, UpdateVersion

PART_SIZE = 8 << 20
"""Larger files are transferred in parts of this size, so that none is held in memory."""
MAX_COPY_SIZE = 5 << 30
"""The largest object that S3 copies by itself."""
TRANSFERS = 3
"""The number of large files to transfer at once."""

_REQUESTS = 12
_ATTEMPTS = 4
_BACKOFF = Backoff(0.25)
_UPDATE_ATTEMPTS = 50
_DIGEST = "sha256"
"""The name of the user metadata that holds an object's digest."""
_CODE = re.compile(r"<Code>(\w+)</Code>")
_MESSAGE = re.compile(r"<Message>([^<]{1,300})")
_QUERY = re.compile(r"(https?://[^\s?]+)\?\S*")
_Item = TypeVar("_Item")
_Result = TypeVar("_Result")


@dataclass(frozen=True, slots=True)
class Revision:
    """Identifies one content of an object. Google compares `version`, and the others `etag`."""

    etag: str | None
    version: str | None

    def condition(self, *, bare_etag: bool = False) -> UpdateVersion:
        """Return the condition for replacing this content. obstore accepts no None in it."""
        condition: UpdateVersion = {}
        if self.etag:
            condition["e_tag"] = self.etag.strip('"') if bare_etag else self.etag
        if self.version:
            condition["version"] = self.version
        return condition


@dataclass(frozen=True, slots=True)
class Info:
    """An object's size, its time of change and its ETag."""

    size: int
    modified: datetime.datetime
    etag: str


@dataclass(frozen=True, slots=True)
class Stored:
    """The content of a small object."""

    data: bytes
    revision: Revision


@dataclass(slots=True)
class _Index:
    """What `Bucket.indexed` has listed and downloaded. Each of the `folders` ends with "/"."""

    folders: tuple[str, ...] = ()
    objects: dict[str, Info] = field(default_factory=dict)
    contents: dict[str, bytes] = field(default_factory=dict)

    def covers(self, key: str) -> bool:
        return f"{key}/".startswith(self.folders)


class _ConditionError(Exception):
    """The condition of a write did not hold."""


def in_parallel(
    function: Callable[[_Item], _Result], items: Iterable[_Item], workers: int = _REQUESTS
) -> list[_Result]:
    """Map a function that makes requests. The first failure cancels what has not started."""
    with ThreadPoolExecutor(workers, "bucket") as pool:
        try:
            return list(pool.map(function, items))
        except BaseException:
            pool.shutdown(cancel_futures=True)
            raise


class Bucket:
    """A bucket, which threads may share. Its methods raise BucketError."""

    def __init__(self, scheme: str, name: str, store: ObjectStore | None = None) -> None:
        self.url = f"{scheme}://{name}"
        self._connect = partial(providers.connect, scheme, name)
        self._opened = store
        self._mutex = threading.Lock()
        self._local = threading.local()
        self._probed = False
        self._bare_etags = False

    def info(self, key: str) -> Info | None:
        """Return the facts about an object, or None if it does not exist."""
        if self._index.covers(key):
            return self._index.objects.get(key)
        with suppress(FileNotFoundError), self._request("read", key) as store:
            return _info(store.head(key))
        return None

    def has(self, key: str, sha256: str, size: int | None = None) -> bool:
        """Return whether we wrote an object with this digest, without downloading it."""
        with suppress(FileNotFoundError), self._request("read", key) as store:
            reply = store.get(key, options={"head": True})
            attributes = {name.lower(): value for name, value in reply.attributes.items()}
            return attributes.get(_DIGEST) == sha256 and size in (None, reply.meta["size"])
        return False

    def get(self, key: str) -> Stored | None:
        """Return the current content of a small object, or None if it does not exist."""
        with suppress(FileNotFoundError), self._request("read", key) as store:
            found = store.get(key)
            revision = Revision(found.meta["e_tag"], found.meta["version"])
            return Stored(bytes(found.bytes()), revision)
        return None

    def read(self, key: str) -> bytes | None:
        """Like `get`, but the content may be from the start of an `indexed` block."""
        if key in self._index.contents:
            return self._index.contents[key]
        found = self.get(key)
        return found.data if found else None

    def chunks(self, key: str, start: int = 0, length: int | None = None) -> Iterator[bytes]:
        """Yield the content of an object, or a range of it. Raises FileNotFoundError."""
        with self._request("read", key) as store:
            meta = store.head(key)
        if (start, length) == (0, None) and meta["size"] <= PART_SIZE:
            with self._request("read", key) as store:
                whole = bytes(store.get(key).bytes())  # A small object may have changed since.
            if whole:
                yield whole
            return
        end = meta["size"] if length is None else min(meta["size"], start + length)
        for offset in range(start, end, PART_SIZE):
            with self._request("read", key) as store:
                part = bytes(store.get_range(key, start=offset, end=min(offset + PART_SIZE, end)))
            yield part

    def below(self, folder: str) -> dict[str, Info]:
        """Return all objects below a folder, at any depth."""
        if self._index.covers(folder):
            objects = self._index.objects.items()
            return {key: info for key, info in objects if key.startswith(f"{folder}/")}
        with self._request("list", folder) as store:
            return {meta["path"]: _info(meta) for meta in store.list(folder or None).collect()}

    def is_folder(self, folder: str) -> bool:
        """Return whether there is any object below a folder."""
        if self._index.covers(folder):
            return any(key.startswith(f"{folder}/") for key in self._index.objects)
        with self._request("list", folder) as store:
            return any(store.list(folder or None, chunk_size=1))

    def names(self, folder: str) -> list[str]:
        """Return the names of the objects and folders that are directly in a folder."""
        if self._index.covers(folder):
            keys = list(self.below(folder))
        else:
            with self._request("list", folder) as store:
                listing = store.list_with_delimiter(folder or None)
            keys = [*listing["common_prefixes"], *(meta["path"] for meta in listing["objects"])]
        relative = (key.removeprefix(folder).lstrip("/") for key in keys)
        return sorted({path.partition("/")[0] for path in relative} - {""})

    def put(self, key: str, data: bytes) -> None:
        """Write a small object, whatever was there."""
        self._put(key, data, "overwrite")
        if self._index.covers(key):
            self._index.objects[key] = Info(len(data), datetime.datetime.now(datetime.UTC), "")
            self._index.contents[key] = data

    def upload(self, key: str, chunks: Iterator[bytes], sha256: str, size: int) -> None:
        """Write an object of any size. If `chunks` raises an exception, nothing is written."""
        if size <= PART_SIZE:
            self.put(key, b"".join(chunks))
            return
        failures: list[BaseException] = []

        def guarded() -> Iterator[bytes]:
            try:
                yield from chunks
            except BaseException as error:
                failures.append(error)  # obstore would pass on only its text.
                raise

        try:
            with self._request("write", key) as store:
                store.put(
                    key,
                    guarded(),
                    attributes=_attributes(key, sha256),
                    use_multipart=True,
                    chunk_size=PART_SIZE,
                    max_concurrency=2,
                )
        except Exception:
            if failures:
                raise failures[0] from None
            raise

    def copy(self, source: str, key: str) -> None:
        """Let the server copy an object, with its headers. Raises FileNotFoundError."""
        with self._request("write", key) as store:
            store.copy(source, key)

    def delete(self, key: str) -> None:
        """Remove an object, if it exists."""
        with suppress(FileNotFoundError), self._request("remove", key) as store:
            store.delete(key)
        self._index.objects.pop(key, None)
        self._index.contents.pop(key, None)

    def swap(self, key: str, data: bytes, expected: Revision | None) -> bool:
        """Write a small object if it is still at `expected`, or absent if that is None.

        Return whether it now has `data`. After a lost reply, a repeated request fails because of
        its own first attempt, so the content decides. False therefore also results if the write
        took effect and someone has replaced it since.

        Raises:
            NoReplyError: the outcome is unknown.
        """
        mode: PutMode = expected.condition(bare_etag=self._bare_etags) if expected else "create"
        failure: NoReplyError = ConditionRefusedError(
            f"{self.url}/{key} cannot be written: the server keeps refusing",
            "run the command again, or use a server that honours conditional writes",
        )
        for delay in (0.0, *_BACKOFF.delays(_ATTEMPTS - 1)):
            time.sleep(delay)
            try:
                self._put(key, data, mode)
                return True
            except NoReplyError as error:
                failure = error
            except _ConditionError, FileNotFoundError:
                pass
            try:
                stored = self.get(key)
            except NoReplyError as error:
                failure = error
                continue
            if stored and stored.data == data:
                return True
            current_revision = stored.revision if stored else None
            if current_revision != expected:
                return False
            # The object is still as expected, so the write was lost or wrongly refused. Try again.
        raise failure

    def update(self, key: str, change: Callable[[bytes | None], bytes]) -> None:
        """Replace a small object with `change` of its content. `change` may run several times."""
        for _ in range(_UPDATE_ATTEMPTS):
            stored = self.get(key)
            data = change(stored.data if stored else None)
            if stored and stored.data == data:
                return
            if self.swap(key, data, stored.revision if stored else None):
                return
        raise BucketError(f"{self.url}/{key} keeps changing", "run the command again")

    def probe(self, folder: str) -> None:
        """Check once that the server honours conditional writes. Some accept and ignore them."""
        if self._probed:
            return
        key = f"{folder}/.probe-{secrets.token_hex(8)}"
        try:
            problem = self._try_conditions(key)
        finally:
            with suppress(BucketError):
                self.delete(key)
        if problem:
            raise BucketError(
                f"the server of {self.url} {problem}, so two publishers could damage a repository",
                "nothing was published; use a server that honours conditional writes",
            )
        self._probed = True

    @contextmanager
    def indexed(self, folders: Sequence[str], wanted: Callable[[str], bool]) -> Iterator[None]:
        """List some folders once, and answer this thread's questions about them from that list.

        The objects whose keys are `wanted` are downloaded in advance, in parallel.
        """
        before = self._index
        listed = {key: info for folder in folders for key, info in self.below(folder).items()}
        keys = [key for key, info in listed.items() if wanted(key) and info.size <= PART_SIZE]
        loaded = zip(keys, in_parallel(self.get, keys), strict=True)
        contents = {key: stored.data for key, stored in loaded if stored}
        self._local.index = _Index(tuple(f"{folder}/" for folder in folders), listed, contents)
        try:
            yield
        finally:
            self._local.index = before

    @property
    def _index(self) -> _Index:
        return getattr(self._local, "index", None) or _Index()

    def _try_conditions(self, key: str) -> str:
        """Make four conditional writes. Return what the server does wrong, or "" if nothing."""
        first = self.get(key) if self.swap(key, b"1", expected=None) else None
        if first is None:
            return "does not return what was just written"
        if self.swap(key, b"2", expected=None):
            return "overwrites an object that must not exist yet (If-None-Match)"
        if not self._swap_with_either_etag(key, b"3", first.revision):
            return "refuses to replace an unchanged object (If-Match)"
        if self.swap(key, b"4", first.revision):
            return "overwrites an object that has changed (If-Match)"
        return ""

    def _swap_with_either_etag(self, key: str, data: bytes, expected: Revision) -> bool:
        """Keep the format of If-Match that works. Ceph's gateway wants an ETag without quotes."""
        for is_bare in (False, True):
            self._bare_etags = is_bare
            with suppress(ConditionRefusedError):
                return self.swap(key, data, expected)
        return False

    def _put(self, key: str, data: bytes, mode: PutMode) -> None:
        """Write an object. Send checksums only once the server has asked: some refuse them."""
        try:
            self._put_once(key, data, mode)
        except ChecksumRequiredError:
            with self._mutex:
                self._opened = self._connect(checksums=True)
            self._put_once(key, data, mode)

    def _put_once(self, key: str, data: bytes, mode: PutMode) -> None:
        attributes = _attributes(key, hashlib.sha256(data).hexdigest())
        with self._request("write", key) as store:
            try:
                store.put(key, data, attributes=attributes, mode=mode, use_multipart=False)
            except FileNotFoundError as error:
                if isinstance(mode, dict):  # The object to be replaced is missing.
                    raise
                raise BucketError(f"the bucket {self.url} does not exist", "create it") from error

    @contextmanager
    def _request(self, verb: str, key: str) -> Iterator[ObjectStore]:
        """Yield obstore's client, connecting at the first use, and translate its exceptions."""
        with self._mutex:
            if self._opened is None:
                self._opened = self._connect()
        try:
            yield self._opened
        except (exceptions.PreconditionError, exceptions.AlreadyExistsError) as error:
            raise _ConditionError from error
        except FileNotFoundError as error:
            if verb == "list":
                raise BucketError(f"the bucket {self.url} does not exist", "create it") from error
            raise FileNotFoundError(2, "No such object", f"{self.url}/{key}") from error
        except (exceptions.BaseError, NotImplementedError) as error:
            denied = (exceptions.PermissionDeniedError, exceptions.UnauthenticatedError)
            what = f"cannot {verb} {self.url}/{key}".rstrip("/")
            raise _explain(self.url, what, str(error), isinstance(error, denied)) from error


def _explain(url: str, what: str, text: str, is_denied: bool) -> BucketError:
    """Turn obstore's long report into one line. A URL in it may have a token in its query."""
    line = _QUERY.sub(r"\1", text.partition("\n\nDebug source")[0])
    code = match[1] if (match := _CODE.search(text)) else ""
    if code in ("NoSuchBucket", "ContainerNotFound"):
        return BucketError(f"the bucket {url} does not exist", "create it")
    if is_denied or re.search(r"status code: 40[13]", line):
        return BucketError(
            f"{what}: access is denied{f' ({code})' if code else ''}",
            "check the credentials; a publisher must be allowed to list, read, write and delete",
        )
    if "redirect" in line.lower() or code == "AuthorizationHeaderMalformed":
        return BucketError(f"{what}: the bucket is in another region", "set AWS_REGION")
    if code == "NotImplemented":
        return BucketError(
            f"{what}: the server does not implement the request",
            "use a server that honours conditional writes",
        )
    # A status 400 is final, unless it has no error code or its code means a broken transfer.
    if "status code: 400" in line and code not in ("", "RequestTimeout", "IncompleteBody"):
        return _bad_request(what, line, code)
    reason = " ".join(line.partition("<?xml")[0].split()).rstrip(":")
    return NoReplyError(
        f"{what}: {reason[:300]}{f' ({code})' if code else ''}",
        "check the network and the endpoint, then run the command again",
    )


def _bad_request(what: str, line: str, code: str) -> BucketError:
    found = _MESSAGE.search(line)
    message = printable(" ".join(html.unescape(found[1]).split())) if found else "bad request"
    wants_checksum = re.search("content-md5|x-amz-checksum", message, re.IGNORECASE)
    kind = ChecksumRequiredError if wants_checksum else BucketError
    return kind(f"{what}: {message} ({code})", "check the bucket's settings and the login")


def _attributes(key: str, sha256: str) -> dict[str, str]:
    name = key.rpartition("/")[2]
    return {
        "Content-Type": headers.content_type(name),
        "Cache-Control": headers.cache_control(name),
        _DIGEST: sha256,
    }


def _info(meta: ObjectMeta) -> Info:
    return Info(meta["size"], meta["last_modified"], meta["e_tag"] or "")
