"""Read and change the named sets of variables that containers share."""

from __future__ import annotations

from services.containers.api.errors import Invalid, NotFound
from services.containers.api.messages import Progress
from services.containers.lifecycle import store
from services.containers.lifecycle.change import save_variables
from services.containers.lifecycle.transaction import Transaction
from services.containers.model import environment
from services.containers.model.documents import EnvironmentRequest
from services.containers.model.environment import Variables
from services.containers.model.names import check_name
from services.lib.text import redaction, textfile


def requested(request: EnvironmentRequest, progress: Progress) -> Variables | None:
    """Return a request's variables, with those from its URL, or None if it has neither."""
    if not request.source:
        return request.variables
    return environment.checked({**_download(request.source, progress), **(request.variables or {})})


def resolve(name: str) -> str:
    """Return the ID of an environment. A container's name stands for the one that it uses."""
    if record := store.find(check_name(name, "environment ID")):
        return record.container.environment_id
    return name


def get(name: str) -> Variables:
    """Return an environment's variables. Raises NotFound."""
    variables = store.find_variables(resolve(name))
    if variables is None and not store.find(name):
        raise unknown(name)
    return variables or {}


def update(name: str, variables: Variables, progress: Progress, *, reset: bool) -> str:
    """Add variables to an environment, or replace all of them, and return its ID."""
    with store.locked(progress), Transaction() as transaction:
        identifier = resolve(name)
        kept = {} if reset else store.find_variables(identifier) or {}
        save_variables(transaction, identifier, environment.checked({**kept, **variables}))
        # A rollback undoes an install, and not a password that was changed afterwards. So the
        # variables that it would restore get this change too. After a reset, it restores none.
        for record in store.records():
            uses_environment = record.container.environment_id == identifier
            if uses_environment and record.previous_variables is not None:
                previous = None
                if not reset:
                    previous = environment.checked({**record.previous_variables, **variables})
                text = store.record_text(record._replace(previous_variables=previous))
                transaction.write(store.record_path(record.container.name), text)
    return identifier


def unknown(identifier: str) -> NotFound:
    message = f"there is no environment {identifier}"
    return NotFound(message, "create it", command=f"gear set-env {identifier} NAME=VALUE")


def _download(url: str, progress: Progress) -> Variables:
    # Imported here, because these are slow to load and rarely needed.
    from services.lib.http.client import Client
    from services.lib.http.errors import HttpError

    try:
        data = Client().read(url, environment.MAX_TOTAL_BYTES)
    except HttpError as error:
        raise Invalid(f"cannot download {error.message}", error.hint) from None
    where = redaction.without_secrets(url)
    variables, warnings = environment.parse_file(textfile.decode(data, where, Invalid), where)
    for warning in warnings:
        progress(f"warning: {warning}")
    return variables
