"""Without `force`, a save either changes nothing, or loses nothing that a user wrote."""

import random

from release.branding.pipelines.errors import PipelineError
from release.branding.pipelines.generated import save, saved_settings
from release.branding.pipelines.plan import Settings

NAMES = ("a.yml", "b.yml", "c.yml")
EDIT = "# edited\n"


def test_random_saves_and_edits(tmp_path):
    rng, refused, saved = random.Random(1), 0, 0

    def contents():
        return {path.name: path.read_text() for path in tmp_path.iterdir()}

    for step in range(200):
        if rng.random() < 0.25:
            name = rng.choice(NAMES)
            lines = contents().get(name, "").splitlines(keepends=True)
            lines.insert(rng.randint(0, len(lines)), EDIT)
            (tmp_path / name).write_text("".join(lines))
        before, force = contents(), rng.random() < 0.3
        texts = dict.fromkeys(rng.sample(NAMES, rng.randint(1, 3)), f"step: {step}\n")
        settings = Settings("acme", f"/srv/{step}", "release", "test")
        try:
            save(tmp_path, "*.yml", texts, settings, force=force)
        except PipelineError:
            refused += 1
            assert not force
            assert any(EDIT in text for text in before.values())
            assert contents() == before
            continue
        saved += 1
        after = contents()
        assert all(after[name].endswith(text) for name, text in texts.items())
        assert all(name in texts or EDIT in text for name, text in after.items())
        assert force or all(after[name] == text for name, text in before.items() if EDIT in text)
        assert saved_settings(tmp_path, "*.yml", "acme") == settings
    assert min(refused, saved) > 20
