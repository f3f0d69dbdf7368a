"""Tests of the CA store, through update-ca-certificates and the merge at boot."""

from __future__ import annotations

import shutil
import ssl

import pytest

from services.etcmerge import update_ca_certificates
from services.etcmerge.certificates import LOCAL
from services.etcmerge.conftest import CAS
from services.etcmerge.machine import STATE
from services.lib.certificates.ca_store import BUNDLE, SELECTION, STORE

OWN = CAS["own"]
KEY = b"-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n"
ANCHORS = "/etc/pki/ca-trust/source/anchors"


def update(machine, *arguments):
    return update_ca_certificates.main(arguments, machine)


def test_unchanged_store_is_not_written(machine, capsys):
    assert update(machine, "--fresh") == 0
    assert "0 added, 0 removed; done." in capsys.readouterr().out
    assert {path.lstat().st_mtime for path in machine.path(STORE).iterdir()} == {0}


@pytest.mark.costly
@pytest.mark.parametrize(
    ("path", "content"),
    [
        (f"{STORE}/own.pem", OWN),
        (f"{STORE}/own.crt", OWN.rstrip()),
        (f"{LOCAL}/deep/my own (1).crt", OWN.replace(b"\n", b"\r\n")),
        (f"{LOCAL}/a.crt", b"\xef\xbb\xbf" + OWN),
        (f"{LOCAL}/wörld.pem", KEY + OWN),
        (f"{LOCAL}/chain.crt", OWN + CAS["a"]),
        (f"{ANCHORS}/own.cer", ssl.PEM_cert_to_DER_cert(OWN.decode())),
    ],
    ids=["store", "no newline", "CRLF", "BOM, name taken", "key", "chain", "DER"],
)
def test_own_ca_is_added_kept_by_a_release_and_removed(machine, capsys, path, content):
    machine.write(path, content)
    assert update(machine) == 0
    assert "1 added, 0 removed" in capsys.readouterr().out
    assert machine.trusted() == [*"abcd", "own"]
    assert machine.text(BUNDLE).isascii() and "KEY" not in machine.text(BUNDLE)
    machine.install("abce")
    machine.boot()
    assert machine.trusted() == [*"abce", "own"]
    machine.path(path).unlink()
    assert update(machine) == 0
    assert machine.trusted() == [*"abce"]
    assert machine.hashed() == [f"{name}.pem" for name in "abce"]


@pytest.mark.parametrize("content", [b"", b"<html>", OWN[:200], OWN[:100] + OWN[165:], KEY])
def test_invalid_file_is_named_and_harms_nothing(machine, capsys, content):
    machine.write(f"{LOCAL}/bad.crt", content)
    machine.write(f"{LOCAL}/good.crt", OWN)
    assert update(machine) == 1
    assert f"error: {LOCAL}/bad.crt " in capsys.readouterr().err
    assert machine.trusted() == [*"abcd", "own"]


@pytest.mark.costly
@pytest.mark.parametrize("way", ["selection", "deleted link", "masked link", "blocklist"])
def test_distrust_stays(machine, way):
    link = machine.path(f"{STORE}/a.pem")
    if way == "selection":
        machine.write(SELECTION, b"!m/a.crt\n")
    elif way == "blocklist":
        machine.write("/etc/pki/ca-trust/source/blocklist/x.pem", CAS["a"])
    else:
        link.unlink()
    if way == "masked link":
        link.symlink_to("/dev/null")
    assert update(machine) == 0
    for cas in ("abcd", "abce", "bcde", "abcd"):
        machine.install(cas)
        machine.boot()
        assert machine.trusted() == [*cas.lstrip("a")]
        assert machine.hashed() == [f"{name}.pem" for name in cas.lstrip("a")]


def test_distrust_can_be_undone(machine):
    machine.path(f"{STORE}/a.pem").unlink()
    update(machine)
    machine.write(SELECTION, machine.text(SELECTION).replace("!m/", "m/").encode())
    update(machine)
    assert machine.trusted() == [*"abcd"]


def test_store_that_release_359_emptied_is_repaired(machine):
    shutil.rmtree(machine.path(STATE))
    shutil.rmtree(machine.path(STORE))
    machine.write(f"{STORE}/own.pem", OWN)
    machine.write(BUNDLE, OWN)
    machine.boot()
    assert machine.trusted() == [*"abcd", "own"]
    assert machine.hashed() == [f"{name}.pem" for name in (*"abcd", "own")]
    assert not machine.path(LOCAL).exists()


def test_certificate_appended_to_the_bundle_is_kept(machine):
    machine.write(BUNDLE, machine.text(BUNDLE).encode() + OWN)
    machine.install("abce")
    machine.boot()
    assert machine.trusted() == [*"abce", "own"]
    assert [file.read_bytes() for file in machine.path(LOCAL).iterdir()] == [OWN]


def test_alias_of_the_bundle_keeps_no_removed_ca(machine):
    machine.path(f"{STORE}/ca-bundle.crt").symlink_to("ca-certificates.crt")
    machine.write(f"{STORE}/own.pem", OWN)
    update(machine)
    machine.install("abce")
    machine.boot()
    assert machine.trusted() == [*"abce", "own"]


def test_boot_keeps_a_ca_on_a_disk_that_is_not_mounted_yet(machine):
    machine.write("/mnt/own.pem", OWN)
    machine.path(f"{STORE}/own.pem").symlink_to(machine.path("/mnt/own.pem"))
    update(machine)
    machine.path("/mnt/own.pem").unlink()
    machine.boot()
    assert "own" in machine.trusted() and "own.pem" in machine.hashed()


def test_hooks_get_the_changes_of_the_boot(machine, capsys):
    machine.write("/etc/ca-certificates/update.d/show", b"#!/bin/sh\ncat\n")
    machine.path("/etc/ca-certificates/update.d/show").chmod(0o755)
    machine.write(f"{LOCAL}/own.crt", OWN)
    machine.boot()
    assert update(machine) == 0
    assert f"+{STORE}/own.pem\n" in capsys.readouterr().out


def test_a_certificate_in_another_encoding_is_named(machine, capsys):
    machine.write(f"{ANCHORS}/own.pem", OWN.decode().encode("utf-16"))
    assert update(machine) == 1
    assert "own.pem: UTF-16, not UTF-8" in capsys.readouterr().err
