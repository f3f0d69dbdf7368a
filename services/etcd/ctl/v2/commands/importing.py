"""The `import` command. It writes through the v3 API, so the cluster need not serve v2."""

from __future__ import annotations

from pathlib import Path

from services.etcd.client.config import ClientConfig, Credentials, Tls
from services.etcd.ctl.v2 import settings
from services.etcd.ctl.v2.errors import CommandError, ExitCode
from services.etcd.ctl.v2.invocation import Invocation
from services.etcd.ctl.v2.output import print_out
from services.etcd.v2.migrate.command import import_store
from services.lib.errors import StrakeError


def import_snap(invocation: Invocation) -> ExitCode:
    """Import an upstream v2 store into the cluster."""
    source = invocation.get_string("snap")
    if not source:
        print_out("no snapshot file provided (use --snap)")
        return ExitCode.ERROR
    invocation.expect_args(0)
    try:
        import_store(
            _client_config(invocation),
            Path(source),
            wal_dir=_optional_path(invocation.get_string("wal-dir")),
            overwrite=invocation.get_bool("overwrite"),
            dry_run=invocation.get_bool("dry-run"),
            keys_only=invocation.get_bool("keys-only"),
        )
    except StrakeError as error:
        raise CommandError(f"error: {error.message}", hint=error.hint) from error
    return ExitCode.OK


def _client_config(invocation: Invocation) -> ClientConfig:
    endpoints = tuple(settings.endpoints_of(invocation))
    ca_file, cert_file, key_file, server_name = settings.tls_of(invocation)
    tls = Tls(
        _optional_path(ca_file), _optional_path(cert_file), _optional_path(key_file), server_name
    )
    secure = any(url.startswith(("https:", "unixs:")) for url in endpoints)
    credentials = settings.credentials_of(invocation)
    return ClientConfig(
        endpoints=endpoints,
        tls=tls if secure else None,
        credentials=Credentials(*credentials) if credentials else None,
        timeout=invocation.get_duration("total-timeout"),
    )


def _optional_path(text: str) -> Path | None:
    return Path(text) if text else None
