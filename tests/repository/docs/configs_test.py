"""Every whole config in the manual passes `./strake config check`."""

import base64
import re
import struct
import textwrap

import pytest
from click.testing import CliRunner

from cli.commands.system.config import check
from tests.repository.docs.manual import WRITTEN

HERE_DOCUMENT = re.compile(r"<<-? ?['\"]?(\w+)['\"]?[^\n]*\n(.*?)^\s*\1$", re.MULTILINE | re.DOTALL)
CONFIG = re.compile(r"\A#cloud-config|^variant:|\A\{\s*\"ignition\"", re.MULTILINE)
SHORT_KEY = re.compile(r"ssh-ed25519 AAAA\S*(?:\.\.\.|…)")
KEY = b"".join(struct.pack(">I", len(part)) + part for part in (b"ssh-ed25519", bytes(range(32))))


def configs():
    for page in WRITTEN.values():
        for block in page.blocks():
            inner = [textwrap.dedent(text) for _, text in HERE_DOCUMENT.findall(block.text)]
            for text in inner if block.language in ("sh", "console") else [block.text]:
                if CONFIG.search(text):
                    yield pytest.param(block, text, id=f"{page.path}:{block.line}")


@pytest.mark.parametrize(("block", "text"), list(configs()))
def test_a_sample_config_is_valid(block, text, tmp_path):
    file = tmp_path / "config"
    file.write_text(SHORT_KEY.sub(f"ssh-ed25519 {base64.b64encode(KEY).decode()}", text))
    flavor = "metal" if "metal" in block.marks else "lean"
    done = CliRunner().invoke(check, [str(file), "--flavor", flavor], catch_exceptions=False)
    assert done.exit_code == int("invalid" in block.marks), done.output


def test_the_configs_are_found():
    assert len(list(configs())) >= 20
