"""The scan agrees with its definition, on random texts and phrases."""

import random
import re
import tarfile

import pytest

from release.branding.brand import find_traces
from tools.brand import ScanRules


def spans(part, text):
    return [match.span(1) for match in re.finditer(f"(?=({re.escape(part)}))", text)]


@pytest.mark.costly
def test_a_word_is_a_trace_unless_an_allowed_phrase_contains_it(tmp_path):
    tree, file, rng, seen = tmp_path / "root.tar", tmp_path / "f", random.Random(1), set()
    tarfile.open(tree, "w").close()

    def text(most):
        return "".join(rng.choices(("ab", "Ab", "a", "-"), k=rng.randint(1, most)))

    for _ in range(500):
        content, phrases = text(5), tuple(text(3) for _ in range(8))
        file.write_text(content, rng.choice(("utf-8", "utf-16")))
        allowed = [span for phrase in phrases for span in spans(phrase, content)]
        words = spans("ab", content.lower())
        is_clean = all(any(a <= start and end <= b for a, b in allowed) for start, end in words)
        found = find_traces(ScanRules(("AB",), phrases), tree, [file])
        assert (not found.traces) == is_clean, (content, phrases)
        seen.add((bool(words), is_clean))
    assert len(seen) == 3
