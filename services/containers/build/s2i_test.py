import pytest

from services.containers.api.errors import Invalid
from services.containers.build import recipes, s2i
from services.containers.build.spec import full_tag
from services.containers.build.testkit import write


@pytest.mark.parametrize(
    ("rules", "removed"),
    [
        ("*.md\n!README.md", {"a.md"}),
        ("\ufeff!README.md\r\n *.md \r\n# docs\r\n", {"a.md", "README.md"}),
        ("*/*.md", {"docs/b.md"}),
        ("/docs/", {"docs/b.md"}),
        ("[^a]*.md", {"README.md"}),
        ("../*\n..\n.\nlink/*", set()),
    ],
)
def test_s2iignore(tmp_path, rules, removed):
    names = {"a.md", "README.md", "docs/b.md", "../outside"}
    source = write(tmp_path / "src", dict.fromkeys(names, "") | {".s2iignore": rules})
    (source / "link").symlink_to(tmp_path)
    s2i.remove_ignored(source)
    assert {name for name in names if not (source / name).exists()} == removed


def test_environment_file(tmp_path):
    write(tmp_path, {".s2i/environment": '\ufeff# note\r\nA = b=c \r\n\r\nQ="x"\r\n'})
    assert s2i.environment(tmp_path) == {"A": "b=c", "Q": '"x"'}
    with pytest.raises(Invalid, match="line 2"):
        s2i.environment(write(tmp_path, {".s2i/environment": "A=1\nB\n"}))


def test_labels_choose_the_user_and_the_destination_and_values_stay_text(tmp_path):
    labels = {"io.openshift.s2i.assemble-user": "root", "io.s2i.destination": "/opt"}
    scripts = {"assemble": "/s2i/assemble", "run": "/s2i/run"}
    builder = s2i.Builder("id", "app", labels)
    text, arguments = s2i.containerfile(builder, tmp_path, scripts, {"A": '$x"\nRUN y'})
    assert arguments == {"GEAR_0": '$x"\nRUN y'}
    assert text.splitlines()[2:] == [
        'ENV A="$GEAR_0"',
        "COPY --chown=root src /opt/src",
        "USER root",
        'RUN ["/s2i/assemble"]',
        "USER app",
        'CMD ["/s2i/run"]',
    ]


@pytest.mark.parametrize(
    ("files", "ending"),
    [
        ({"Procfile": "job: x\r\nweb:  serve $PORT\r\n", "app.py": ""}, "exec serve $PORT"),
        ({"Procfile": "web: a && b"}, "a && b"),
        ({"app.py": "", "package.json": "{}"}, " app.py"),
        ({"package.json": '{"scripts": {"start": "x"}}', "server.js": ""}, "npm start"),
        ({"package.json": "{}", "server.js": ""}, "node server.js"),
        ({"my shop.py": "", "test_shop.py": ""}, " './my shop.py'"),
        ({"index.html": ""}, 'http.server "$PORT"'),
    ],
)
def test_start_commands(tmp_path, files, ending):
    assert recipes.start(write(tmp_path, files)).command.endswith(ending)


def test_a_source_that_cannot_be_started_is_refused(tmp_path):
    with pytest.raises(Invalid, match="does not say how to start"):
        recipes.start(write(tmp_path, {"a.py": "", "b.py": ""}))


def test_pip_runs_only_if_there_is_something_to_install(tmp_path):
    write(tmp_path, {"requirements.txt": "# none\n\n", "pyproject.toml": "[tool.ruff]\n"})
    assert recipes.install_commands(tmp_path) == []
    (command,) = recipes.install_commands(write(tmp_path, {"requirements.txt": "flask"}))
    assert command.endswith("-r requirements.txt")


def test_tags_get_podmans_defaults():
    assert full_tag("app") == "localhost/app:latest"
    assert full_tag("me/app:1") == "localhost/me/app:1"
    assert full_tag("registry:5000/app") == "registry:5000/app:latest"
    assert full_tag("example.org/app:V1") == "example.org/app:V1"
