"""The flags that examples pass to the project's programs are in those programs' help."""

import re

import pytest

from services.programs import PROGRAMS
from tests.repository.docs.manual import PAGES, WRITTEN

CHECKED = ("strakectl", *PROGRAMS)


def flags_in_examples(program):
    call = re.compile(rf"^ *(?:sudo |\./strake run )?{program} ([^#|\n]*)", re.MULTILINE)
    for page in WRITTEN.values():
        for block in page.blocks():
            for arguments in call.findall(
                block.text.replace("\\\n", " ") if block.language == "sh" else ""
            ):
                own = re.sub(r"'[^']*'|\"[^\"]*\"| -- .*", "", arguments)
                yield from ((page.path, flag) for flag in re.findall(r"(?<!\S)-(-[a-z-]+)", own))


@pytest.mark.parametrize("program", CHECKED)
def test_the_flags_in_examples_exist(program):
    names = (program, "etcdctl-v2") if program == "etcdctl" else (program,)
    helps = "".join(PAGES[f"reference/commands/{name}.md"].text for name in names)
    known = set(re.findall(r"(?<![a-z])-(?=[a-z])[a-z-]+", helps))
    assert sorted({each for each in flags_in_examples(program) if each[1] not in known}) == []


def test_the_examples_are_found():
    assert ("update-server/rollouts.md", "-stages") in flags_in_examples("updateservicectl")
