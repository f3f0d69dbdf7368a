"""The parameters of a `/v2/keys` request."""

from __future__ import annotations

from typing import Final, final

from services.etcd.v2.keys_api.form import Form, add_fields
from services.etcd.v2.store.errors import Code, V2Error
from services.lib.text.gotext import GoError, parse_bool

_MAX_NUMBER: Final = 18_446_744_073_709_551_615
_MAX_DIGITS: Final = 20


@final
class Parameters:
    """The validated parameters of a request. Unknown parameters are ignored.

    The constructor raises V2Error. It checks in upstream's order, so that a request with several
    mistakes gets the same error.
    """

    def __init__(self, method: str, form: Form) -> None:
        self.prev_index: Final = _number(form, b"prevIndex", Code.INDEX_NAN)
        self.wait_index: Final = _number(form, b"waitIndex", Code.INDEX_NAN)
        self.recursive: Final = _flag(form, b"recursive")
        _flag(form, b"sorted")  # listings are always sorted
        self.wait: Final = _flag(form, b"wait")
        self.dir: Final = _flag(form, b"dir")
        self.quorum: Final = _flag(form, b"quorum")
        self.stream: Final = _flag(form, b"stream")
        if self.wait and method != "GET":
            raise V2Error(Code.INVALID_FIELD, '"wait" can only be used with GET requests')
        self.prev_value: Final = form.get(b"prevValue", b"")
        if not self.prev_value and b"prevValue" in form:
            raise V2Error(Code.PREV_VALUE_REQUIRED, '"prevValue" cannot be empty')
        self.no_value_on_success: Final = _flag(form, b"noValueOnSuccess")
        self.ttl: Final = _number(form, b"ttl", Code.TTL_NAN) if form.get(b"ttl") else None
        self.prev_exist: Final = (
            _flag(form, b"prevExist", quote="") if b"prevExist" in form else None
        )
        self.refresh: Final = _flag(form, b"refresh", quote="")
        self.value: Final = form.get(b"value", b"")
        if self.refresh and self.value:
            raise V2Error(Code.REFRESH_VALUE, "A value was provided on a refresh")
        if self.refresh and self.ttl is None:
            raise V2Error(Code.REFRESH_TTL_REQUIRED, "No TTL value set")


def parse_parameters(method: str, body: bytes, query: str) -> Parameters:
    """Parse a form body and a query string. The body takes precedence. Raises V2Error."""
    if not body and not query:
        return _DEFAULTS
    form: Form = {}
    try:
        if body:
            add_fields(form, body)
        if query:
            add_fields(form, query.encode("latin-1"))
    except GoError as error:
        raise V2Error(Code.INVALID_FORM, str(error)) from None
    return Parameters(method, form)


def _number(form: Form, name: bytes, code: Code) -> int:
    text = form.get(name)
    if text is None:
        return 0
    digits = text.lstrip(b"0") or b"0"
    if not text.isdigit() or len(digits) > _MAX_DIGITS or int(digits) > _MAX_NUMBER:
        raise V2Error(code, f'invalid value for "{name.decode()}"')
    return int(digits)


def _flag(form: Form, name: bytes, quote: str = '"') -> bool:
    """Return a boolean parameter. `quote` surrounds its name in the error message."""
    text = form.get(name)
    if text is None:
        return False
    try:
        return parse_bool(text.decode("latin-1"))
    except GoError:
        cause = f"invalid value for {quote}{name.decode()}{quote}"
        raise V2Error(Code.INVALID_FIELD, cause) from None


_DEFAULTS: Final = Parameters("GET", {})
