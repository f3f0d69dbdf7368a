"""gear reads random Compose projects as `docker compose config` does."""

import json
import random
import subprocess

import pytest

from services.containers.deploy.compose import project
from services.containers.deploy.local_files import LocalFiles
from services.containers.model.container import HEALTH_LABEL
from tests.harness.compose import docker_compose

SHELL = {"S": "shell", "E": ""}
REFERENCES = [
    "$A",
    "${B}",
    "${C:-d}",
    "${E-x}",
    "${E:-$A}",
    "${S:+y}",
    "${U:-${B:-z}}",
    "$$A",
    "${U:-{a}}",
    "${S:-{a}}",
]
TEXT = [
    *REFERENCES,
    "a",
    "é",
    " ",
    " #c",
    "#",
    "\t#",
    "=",
    ":",
    "\\n",
    "\\\\",
    "\\$A",
    "\\v",
    "\\0101",
]
WORDS = [
    *"ab2  \n;>|",
    "'x y'",
    "''",
    '"a\\$$X"',
    '"\\"\\n"',
    "'\\n'",
    "\\ ",
    "\\t",
    "#",
    "`a b`",
    "$$(c 'd')",
    "${S}",
    '"$$(a;b)"',
]
LISTS = {
    "ports": [
        "80:80",
        ":443:443",
        "127.0.0.1:81:81",
        "53:53/udp",
        "90-91:70-71",
        "[fd00::1]:82:82",
        "83",
        {"target": 80, "published": "80"},
    ],
    "volumes": [
        "rows:/data",
        "./d:/data",
        "../e:/e:ro,Z",
        "/cache",
        "old:/e",
        {"type": "bind", "source": "/srv", "target": "/data", "read_only": True},
    ],
    "env_file": [
        "a.env",
        "b.env",
        {"path": "raw.env", "format": "raw"},
        {"path": "none", "required": False},
    ],
    "cap_add": ["NET_ADMIN", "SYS_TIME"],
    "dns_search": ["a.example", "b.example"],
    "networks": ["default", "back", "edge"],
    "depends_on": ["db", "cache"],
}
REST = """\
  db: {image: db}
  cache: {image: cache}
  debug: {image: debug, profiles: [two]}
volumes: {rows: , old: {external: {name: older}}}
networks: {back: , edge: {external: true}}
"""


class RandomProject(random.Random):
    def text(self, parts):
        return "".join(self.choices(parts, k=self.randint(0, 5)))

    def some(self, items):
        return self.sample(items, self.randint(1, min(len(items), 3)))

    def variables(self):
        forms = ["{}={}\n", "{}='{}'\n", '{}="{}" # c\n', "export {} = {}\r\n", "{}\n"]
        return "".join(
            self.choice(forms).format(name, self.text(TEXT)) for name in self.choices("ABCDS", k=3)
        )

    def assignments(self):
        pairs = {name: self.choice([None, self.text(TEXT), "a\n"]) for name in self.some("ABCDS")}
        listed = [name if text is None else f"{name}={text}" for name, text in pairs.items()]
        return self.choice([pairs, listed])

    def service(self, tags):
        keys = {key: self.some(items) for key, items in LISTS.items()}
        # Of two volumes at one path in one file, gear takes the last, with a warning. Compose does
        # too, unless that one repeats the long form of an earlier file.
        keys["volumes"].sort(key=lambda volume: isinstance(volume, str))
        keys |= {key: self.assignments() for key in ("environment", "labels")}
        for key in ("command", "entrypoint"):
            keys[key] = self.choice([f"run {self.text(WORDS)}", ["run", self.text(TEXT)]])
        if self.random() < 0.5:
            keys["networks"] = dict.fromkeys(keys["networks"])
            keys["depends_on"] = {
                name: {"condition": "service_healthy"} for name in keys["depends_on"]
            }
        lines = (
            f"    {key}: {self.choice(tags)} {json.dumps(value)}\n"
            for key, value in keys.items()
            if self.random() < 0.7
        )
        return f"services:\n  web:\n    image: web:{self.randint(1, 9)}\n{''.join(lines)}"

    def files(self):
        settings = self.choice(
            ["", "COMPOSE_PROFILES=one, two", "COMPOSE_FILE=compose.yaml:prod.yaml"]
        )
        override = self.choice(["compose.override.yaml", "docker-compose.override.yml", "unused"])
        tags = ["", "", "", "", "!override", "!reset"]
        return {
            "compose.yaml": self.service([""]) + REST,
            override: self.service(tags),
            "prod.yaml": self.service(tags),
            ".env": f"{self.variables()}{settings}\n",
            "a.env": self.variables(),
            "b.env": self.variables(),
            "raw.env": f"# c\nD='{self.text(TEXT)}'\n",
        }

    def files_with_references(self):
        """`web` also comes from other directories, through `extends`, `include` or both."""
        files = self.files()
        for directory in ("base", "part"):
            files |= {f"{directory}/{name}": text for name, text in self.files().items()}
        extends = "  web:\n    extends: {{file: {}base/compose.yaml, service: web}}\n"
        include = self.choice(
            [
                "",
                "part/compose.yaml",
                "{path: [part/compose.yaml, part/prod.yaml], env_file: a.env}",
                "{path: part/compose.yaml, project_directory: base}",
            ]
        )
        if include:
            files["compose.yaml"] = f"include: [{include}]\n{self.choice(['', self.service([''])])}"
        if not include or self.random() < 0.5:
            name, up = ("part/compose.yaml", "../") if include else ("compose.yaml", "")
            files[name] = files[name].replace("  web:\n", extends.format(up))
        return files


def as_compose_reads(directory):
    argv = ["unshare", "--map-root-user", "--net", docker_compose(), "config", "--format=json"]
    variables = {**SHELL, "HOME": str(directory), "PATH": "/usr/bin:/bin"}
    done = subprocess.run(
        argv, cwd=directory, env=variables, capture_output=True, text=True, check=False
    )
    assert not done.returncode, done.stderr
    config = json.loads(done.stdout.replace("$$", "$"))
    web = config["services"]["web"]
    names = {key: volume["name"] for key, volume in config.get("volumes", {}).items()}
    return {
        "services": set(config["services"]),
        "image": web["image"],
        "command": web["command"] or [],
        "entrypoint": web["entrypoint"] or [],
        "environment": {
            key: value for key, value in web.get("environment", {}).items() if value is not None
        },
        "labels": web.get("labels", {}),
        "ports": {
            (
                port["target"],
                int(port.get("published", 0)),
                port.get("host_ip", ""),
                port["protocol"],
            )
            for port in web.get("ports", ())
        },
        "volumes": {
            (
                volume["target"],
                names.get(volume.get("source"), volume.get("source", "")),
                volume.get("read_only", False),
            )
            for volume in web.get("volumes", ())
        },
        "cap_add": web.get("cap_add", []),
        "dns_search": web.get("dns_search", []),
        "networks": {config["networks"][key]["name"] for key in web["networks"]},
        "depends_on": set(web.get("depends_on", ())),
    }


def as_gear_reads(directory):
    path = directory / "compose.yaml"
    found = project.read(path.read_text(), str(path), LocalFiles(directory), SHELL).description
    web = found.components["web"]
    process = web.template.settings
    return {
        "services": set(found.components),
        "image": web.template.image,
        "command": list(process.command),
        "entrypoint": list(process.entrypoint or ()),
        "environment": web.file_variables,
        "labels": dict(
            label.split("=", 1) for label in process.labels if not label.startswith(HEALTH_LABEL)
        ),
        "ports": {
            (port.internal, port.external, port.address, port.protocol)
            for port in web.template.ports
        },
        "volumes": set(web.template.volumes),
        "cap_add": list(process.add_capabilities),
        "dns_search": list(process.search_domains),
        "networks": {network.name for network in process.networks},
        "depends_on": set(web.depends_on),
    }


@pytest.mark.parametrize("seed", range(150))
@pytest.mark.parametrize("files", [RandomProject.files, RandomProject.files_with_references])
def test_gear_reads_a_project_as_compose_does(tmp_path, files, seed):
    for name, text in files(RandomProject(seed)).items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    assert as_gear_reads(tmp_path) == as_compose_reads(tmp_path)
