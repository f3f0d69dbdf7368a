import subprocess

from release.source_tree.clean_guard import protect


def test_git_clean_spares_only_the_protected_directories(tmp_path):
    subprocess.run(["git", "init", "-q", tmp_path], check=True)
    (tmp_path / ".gitignore").write_text("/dist\n/trust/private\n")
    for name in ("dist/repository/a", "dist/image/a", "trust/private/a", "trust/public/a"):
        (tmp_path / name).parent.mkdir(parents=True)
        (tmp_path / name).touch()
    for name in ("dist/repository", "trust/private", "trust/public"):
        protect(tmp_path / name)
    subprocess.run(["git", "-C", tmp_path, "add", "-A"], check=True)
    subprocess.run(["git", "-C", tmp_path, "clean", "-qxdf"], check=True)
    left = sorted(str(path.parent.relative_to(tmp_path)) for path in tmp_path.glob("*/*/a"))
    assert left == ["dist/repository", "trust/private", "trust/public"]
