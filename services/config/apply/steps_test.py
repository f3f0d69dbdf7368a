import pytest

from services.config.apply.steps import Run

HASH = "$6$salt$hash"


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        (f"useradd --password {HASH} --system a", ["useradd --system a", "chpasswd --encrypted"]),
        (f"usermod --password {HASH} a", ["chpasswd --encrypted"]),
        (f"groupadd --password {HASH} a", ["groupadd a", "chgpasswd --encrypted"]),
    ],
)
def test_a_password_hash_is_in_no_command_line(command, expected):
    processes = Run(tuple(command.split()), secret=True).processes()
    assert [" ".join(argv) for argv, _ in processes] == expected
    assert processes[-1][1] == f"a:{HASH}\n"


@pytest.mark.parametrize("value", ["*", "", "$6$a\nroot:$6$b"])
def test_other_values_stay_with_the_program(value):
    argv = ("usermod", "--password", value, "a")
    assert Run(argv, secret=True).processes() == [(argv, "")]
