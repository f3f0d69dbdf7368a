"""The blocks that are marked `machine` run as typed, in order, on a new machine for each page."""

import pytest

from tests.repository.docs.manual import PAGES
from tools.lab import Lab

pytestmark = pytest.mark.time_limit(1800)

EXAMPLES = {
    path: blocks
    for path, page in PAGES.items()
    if (blocks := [block for block in page.blocks() if "machine" in block.marks])
}


@pytest.mark.parametrize("path", EXAMPLES)
def test_the_examples_of_a_page_run(path, way):
    script = "".join(f"echo '{path}:{block.line}' >&2\n{block.text}" for block in EXAMPLES[path])
    with Lab(way) as lab:
        machine = lab.start("one")
        machine.run("cat >/run/example && chmod 644 /run/example", stdin=script.encode())
        done = machine.run(
            "cd ~core && sudo -iu core bash -ex /run/example", check=False, timeout=600
        )
    assert done.returncode == 0, (done.stdout + done.stderr).decode()[-3000:]
