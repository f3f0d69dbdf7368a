"""The drive images contain their files under the original names."""

from __future__ import annotations

import io

from pycdlib.pycdlib import PyCdlib

from tests.harness.mocks.clouds import iso, udf

FILES = {"user-data": b"#cloud-config\n" * 500, "vendor-data": b"", "ovf-env.xml": b"<a/>"}


def read(image: bytes, **path: str) -> bytes:
    disc, output = PyCdlib(), io.BytesIO()
    disc.open_fp(io.BytesIO(image))
    disc.get_file_from_iso_fp(output, **path)
    return output.getvalue()


def test_iso_image_has_joliet_names_and_directories() -> None:
    files = {**FILES, "openstack/latest/meta_data.json": b"{}", "openstack/latest/user_data": b"x"}
    image = iso.image("config-2", files)
    assert {name: read(image, joliet_path=f"/{name}") for name in files} == files


def test_udf_image_has_its_files() -> None:
    image = udf.image("rd_rdfe_stable", FILES)
    assert {name: read(image, udf_path=f"/{name}") for name in FILES} == FILES
