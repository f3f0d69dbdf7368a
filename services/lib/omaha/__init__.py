"""The Omaha 3.0 protocol as CoreOS's update_engine uses it, for both client and server.

The parts, from top to bottom:

    wire      converts messages to and from XML
    messages  requests and responses as immutable values, with our extension attributes
    events    event types, results and error codes, with their names
    paths     the paths of an update server's URLs

The package uses only the standard library and does no I/O. Other clients and servers ignore the
extension attributes, and every one of them is optional.
"""

from services.lib.omaha.events import ErrorCode, Event, EventKind, error_name
from services.lib.omaha.messages import (
    OS_APP_ID,
    Action,
    AppRequest,
    AppResponse,
    AppStatus,
    Package,
    Reason,
    Request,
    Response,
    UpdateCheck,
    normalize_id,
)
from services.lib.omaha.paths import REPOSITORY_PATH, UPDATE_PATH
from services.lib.omaha.wire import (
    CONTENT_TYPE,
    MAX_BODY_BYTES,
    ProtocolError,
    parse_request,
    parse_response,
    render_request,
    render_response,
)

__all__ = [
    "CONTENT_TYPE",
    "MAX_BODY_BYTES",
    "OS_APP_ID",
    "REPOSITORY_PATH",
    "UPDATE_PATH",
    "Action",
    "AppRequest",
    "AppResponse",
    "AppStatus",
    "ErrorCode",
    "Event",
    "EventKind",
    "Package",
    "ProtocolError",
    "Reason",
    "Request",
    "Response",
    "UpdateCheck",
    "error_name",
    "normalize_id",
    "parse_request",
    "parse_response",
    "render_request",
    "render_response",
]
