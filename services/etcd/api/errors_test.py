from __future__ import annotations

import pytest

from services.etcd.api.errors import ErrorCode, EtcdError
from services.lib.transport.errors import GrpcError, Status


def test_texts_are_unique_except_for_lack_of_space() -> None:
    assert ErrorCode.DISK_FULL.text == ErrorCode.NO_SPACE.text
    texts = [code.text for code in ErrorCode if code is not ErrorCode.DISK_FULL]
    assert len(set(texts)) == len(texts)


@pytest.mark.parametrize("error_code", ErrorCode, ids=lambda r: r.name)
def test_row(error_code: ErrorCode) -> None:
    assert error_code.status is not Status.OK
    error = EtcdError(error_code)
    assert isinstance(error, GrpcError)
    assert (error.status, error.message) == (error_code.status, error_code.text)


def test_go_error_string() -> None:
    text = "rpc error: code = PermissionDenied desc = etcdserver: permission denied"
    assert ErrorCode.PERMISSION_DENIED.go_error_string == text
