from pathlib import Path

import pytest

from tools.lint.__main__ import main

UNQUOTED = "rm $1\n"


@pytest.fixture
def lint(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)

    def run(name, text):
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_bytes(text.encode())
        return main([name]), capsys.readouterr().out

    return run


@pytest.mark.costly
@pytest.mark.parametrize(
    ("name", "text", "finding"),
    [
        ("new.sh", UNQUOTED, "SC2086"),
        ("os/rootfs/overlay/usr/bin/new", f"#!/bin/sh -e\n{UNQUOTED}", "SC2086"),
        ("with space", f"#!/usr/bin/env bash\n{UNQUOTED}", "SC2086"),
        ("sourced", f"# shellcheck shell=sh\n{UNQUOTED}", "SC2086"),
        ("windows", "#!/bin/sh\r\ntrue\r\n", "SC1017"),
        ("marked", "\ufeff#!/bin/sh\ntrue\n", "SC1082"),
        ("services/console/pages/new.js", "documnet.close();\n", "no-undef"),
        ("program", "#!/usr/bin/env node\nconst unused = 1;\n", "no-unused-vars"),
    ],
)
def test_a_fault_in_a_new_script_fails(lint, name, text, finding):
    status, output = lint(name, text)
    assert status == 1
    assert name in output and finding in output


@pytest.mark.costly
@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("clean", '#!/bin/sh\n. /usr/lib/strake/common\nrm "$1"\n'),
        ("clean.js", "export const title = document.title;\n"),
        ("other", f"#!/usr/bin/fish\n{UNQUOTED}"),
        ("os/rootfs/overlay/usr/lib/strake/preinit", f"#!/bin/sh\n{UNQUOTED}"),
        ("os/brands/acme/checks/smoke.sh", UNQUOTED),
    ],
)
def test_clean_scripts_exempt_scripts_and_other_files_pass(lint, name, text):
    assert lint(name, text) == (0, "")
