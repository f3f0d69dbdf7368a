import base64
import gzip
from email.mime.application import MIMEApplication
from email.mime.multipart import MIMEMultipart
from email.mime.text import MIMEText

import pytest

from services.config.desired import Level
from services.config.limits import MAX_BYTES
from services.config.userdata import Kind, decode

CONFIG = "#cloud-config\nhostname: küche\n"
PLAIN = CONFIG.encode()
SCRIPT = "#!/bin/bash\necho hello\n"


def texts(found):
    return [finding.text for finding in found.findings]


@pytest.mark.parametrize(
    "data",
    [
        PLAIN,
        gzip.compress(PLAIN),
        gzip.compress(PLAIN[:9]) + gzip.compress(PLAIN[9:]),
        PLAIN.replace(b"\n", b"\r\n"),
        PLAIN.replace(b"\n", b"\r"),
        PLAIN + b"\0\0\0",
    ],
    ids=["as it is", "gzip", "gzip of two members", "CRLF", "CR", "NUL padding"],
)
def test_accepted_without_findings(data):
    found = decode(data)
    assert (found.kind, found.text, found.findings) == (Kind.CLOUD_CONFIG, CONFIG, ())


@pytest.mark.parametrize(
    ("data", "cause"),
    [
        (base64.b64encode(PLAIN), "base64: "),
        (base64.encodebytes(PLAIN * 9)[:-2] + b"\r\n", "base64: "),
        (base64.b64encode(base64.b64encode(PLAIN)), "base64 twice"),
        (base64.b64encode(gzip.compress(PLAIN)) + b"\n", "base64: "),
        (gzip.compress(base64.b64encode(PLAIN)), "base64: "),
        (base64.urlsafe_b64encode(CONFIG.replace("ü", "ÿÿ?").encode()).rstrip(b"="), "base64: "),
        (base64.b64encode(CONFIG.encode("utf-16-le")), "base64: "),
        (base64.b64encode(PLAIN).decode().encode("utf-16"), "base64: "),
        (PLAIN.replace(b"ho", b"\nho", 1).decode().encode("utf-8-sig"), "byte-order mark"),
        (CONFIG.encode("utf-16"), "UTF-16"),
        (CONFIG.encode("utf-16-be"), "UTF-16"),
        (CONFIG.encode("utf-32"), "UTF-32"),
        (CONFIG.encode("cp1252"), "read as “ü”"),
    ],
    ids=str,
)
def test_accepted_with_a_warning(data, cause):
    found = decode(data)
    assert found.kind is Kind.CLOUD_CONFIG and "hostname: k" in found.text
    assert cause in texts(found)[0]
    assert {finding.level for finding in found.findings} == {Level.WARNING}


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("#cloud-config  \t\nhostname: x", ""),
        ("#cloud-config\n---\nhostname: x", ""),
        ("\n\n#cloud-config\nhostname: x", "line 3 is used as the header"),
        ("# Copyright\n#cloud-config\nhostname: x", "line 2 is used as the header"),
        ("---\n#cloud-config\nhostname: x", "line 2 is used as the header"),
        ("#Cloud-Config\nhostname: x", "line 1 is used as the header"),
        ("# cloud-config\nhostname: x", "line 1 is used as the header"),
        ("#cloud-config: v1\nhostname: x", "line 1 is used as the header"),
        ("hostname: x", "the first line is missing"),
        ("# ours\n\nssh-authorized-keys:\n- x", "the first line is missing"),
        ('{"write_files": []}', "the first line is missing"),
        ("    #cloud-config\n    hostname: x\n", "every line is indented"),
        ("## template: jinja\n#cloud-config\nhostname: x", "line 2 is used as the header"),
    ],
)
def test_first_lines(text, cause):
    found = decode(text.encode())
    assert found.kind is Kind.CLOUD_CONFIG
    assert cause in "".join(texts(found)) and bool(cause) == bool(found.findings)


@pytest.mark.parametrize(
    ("text", "kind"),
    [
        ("", Kind.EMPTY),
        (" \n\n", Kind.EMPTY),
        ("# nothing yet\n", Kind.EMPTY),
        (SCRIPT, Kind.SCRIPT),
        ("#! /bin/sh\nhostname: x", Kind.SCRIPT),
        ('{"ignition": {"version": "3.3.0"}}', Kind.IGNITION),
        ('{\n  "ignitionVersion": 1\n}', Kind.IGNITION),
        ('{"ignition": {"version": "3.3.0"},}', Kind.IGNITION),
        ("variant: flatcar\nversion: 1.0.0\n", Kind.BUTANE),
        ("#cloud-config\nvariant: flatcar\nversion: 1.0.0\n", Kind.BUTANE),
        ("version: 1.0.0\nstorage:\n", Kind.BUTANE),
        ("systemd:\n  units:\n", Kind.CONTAINER_LINUX_CONFIG),
    ],
)
def test_kinds(text, kind):
    found = decode(text.encode())
    assert (found.kind, found.findings) == (kind, ())


def test_unicode_spaces_are_normalized():
    found = decode("#cloud-config\ncoreos:\n\xa0 \u200bupdate:\n  \xa0 group:\xa0x\n".encode())
    assert found.text == "#cloud-config\ncoreos:\n  update:\n    group: x\n"
    assert str(found.findings[0]).startswith("line 3: warning: contains non-ASCII whitespace")


def test_a_script_begins_at_its_first_character():
    found = decode(b"\n\n  #!/bin/sh\r\n  true\r\n")
    assert (found.kind, found.text) == (Kind.SCRIPT, "#!/bin/sh\ntrue\n")


@pytest.mark.parametrize(
    ("data", "cause"),
    [
        (b"{}", 'must be "#cloud-config" or begin with "#!"'),
        (b"echo hello", 'must be "#cloud-config" or begin with "#!"'),
        (b"test", 'must be "#cloud-config" or begin with "#!"'),
        (gzip.compress(PLAIN)[:-12], "truncated"),
        (gzip.compress(PLAIN * 99)[:20] + b"x" * 40, "corrupt"),
        (gzip.compress(bytes(MAX_BYTES + 1)), "longer than 64 MiB"),
        (b"\xfd7zXZ\0\0", "compressed with xz: "),
        (b"PK\x03\x04...", "a ZIP archive: "),
        (b"\x7fELF\x02\x01\x01\0\0", "an executable: "),
        (b"#cloud-config\nhostname: \x02x", "the character U+0002"),
        (b"#cloud-config\nhostname: \x81\x8d", "not valid UTF-8"),
        (b"#include\nhttps://example.org/config", "#include is not supported"),
        (b"## template: jinja\n#cloud-config\nhostname: {{ name }}", "render the template first"),
        (b"```yaml\n#cloud-config\nhostname: x\n```\n", "Markdown code fence ```yaml"),
        (b'Use this:\n```\n{"ignition": {}}\n```', "Markdown code fence"),
        (b"<html>404</html>", "a web page"),
    ],
)
def test_refused_in_one_line(data, cause):
    found = decode(data)
    assert found.kind is Kind.UNKNOWN and found.text == ""
    assert [finding.level for finding in found.findings] == [Level.ERROR]
    assert cause in texts(found)[0]


def multipart():
    message = MIMEMultipart()
    parts = [
        MIMEText("hostname: a\n", "cloud-config"),
        MIMEText(SCRIPT, "x-shellscript"),
        MIMEText(CONFIG, "plain", "utf-8"),
        MIMEApplication(gzip.compress(PLAIN)),
        MIMEText("#part-handler\ndef handle_part(): pass", "part-handler"),
    ]
    for number, part in enumerate(parts):
        part.add_header("Content-Disposition", "attachment", filename=f"{number}.txt")
        message.attach(part)
    return message.as_bytes()


@pytest.mark.parametrize("pack", [bytes, gzip.compress, base64.b64encode, b"\n".__add__])
def test_multipart(pack):
    found = decode(pack(multipart()))
    assert found.kind is Kind.MULTIPART
    config, script, plain, compressed, other = found.parts
    assert (config.kind, config.text, config.findings) == (Kind.CLOUD_CONFIG, "hostname: a\n", ())
    assert (script.kind, script.text, script.name) == (Kind.SCRIPT, SCRIPT, "1.txt")
    assert plain.text == compressed.text == CONFIG
    assert other.kind is Kind.UNKNOWN
    assert texts(other) == ["cloud-init part handlers are not supported (4.txt)"]


@pytest.mark.parametrize(
    "text",
    [
        "#cloud-config\na:\n- b: |\n    prix:\xa05\n    \xa0 -\xa0x\n\n    c:\xa0d\n",
        '#cloud-config\na: "b:\xa0c"\nd: e:\xa0f\ng: [{h: "i, j:\xa0k"}]\n',
        "#cloud-config\na: |\n  ```\n  b\n  ```\n",
        '{"ignition": {"a": "b:\xa0\\":\xa0"}}',
        "#!/bin/sh\necho a:\xa0b\ncat <<E\n```\nE\n",
    ],
)
def test_content_stays_as_it_is(text):
    found = decode(text.encode())
    assert (found.text, found.findings) == (text, ())


@pytest.mark.parametrize(
    "text",
    [
        "#cloud-config\na:\n__-_b:_|\n______c:\xa0d\n________e\n____f:_{g:_h,_i:_j}\n",
        '{\n__"ignition":_{"a":_"b:\xa0c"}}',
    ],
)
def test_a_pasted_config_is_repaired_around_its_content(text):
    assert decode(text.replace("_", "\xa0").encode()).text == text.replace("_", " ")


def mime(headers, body, end="\n--b--\n"):
    return decode(
        f"Content-Type: multipart/mixed; boundary=b\n\n--b\n{headers}\n\n{body}{end}".encode()
    )


@pytest.mark.parametrize(
    ("headers", "body", "cause"),
    [
        ("Content-Type: text/part-handler", SCRIPT, "part handlers"),
        ("Content-Type: text/jinja2", SCRIPT + "rm -r /a/{{ b }}", "render the template"),
        ("Launch-Index: 2", SCRIPT, "Launch-Index"),
        ("Content-Transfer-Encoding: base64", "IyEvYmluL3NoCnJtIC", "damaged or truncated"),
        ("Content-Transfer-Encoding: x-uuencode", SCRIPT, "not supported"),
        ("Content-Type: multipart/mixed; boundary=c", SCRIPT, "matches its boundary"),
    ],
)
def test_a_part_that_is_not_understood_is_not_run(headers, body, cause):
    (part,) = mime(headers, body).parts
    assert part.kind is Kind.UNKNOWN and cause in texts(part)[0]


def test_a_message_without_its_closing_boundary():
    assert "may be truncated" in texts(mime("A: b", SCRIPT, end="").parts[0])[0]
    assert [texts(part) for part in mime("A: b", SCRIPT, end="\n--b\n").parts] == [[], []]
