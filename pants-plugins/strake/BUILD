# Modules that import Pants use its resolve and interpreter.
python_sources(
    name="rules",
    sources=["*.py", "!__init__.py", "!batching.py", "!layout.py", "!*_test.py"],
    resolve="pants-plugins",
    interpreter_constraints=["CPython==3.9.*"],
)

# Modules that do not import Pants are in both resolves, so that they can be tested normally.
python_sources(
    name="pure",
    sources=["__init__.py", "batching.py", "layout.py"],
    # layout.py names this module in a string but does not import it.
    dependencies=["!tools/sandbox/step.py"],
)

python_sources(
    name="pure-rules",
    sources=["__init__.py", "batching.py", "layout.py"],
    resolve="pants-plugins",
    interpreter_constraints=["CPython==3.9.*"],
    dependencies=["!tools/sandbox/step.py"],
)

python_tests(name="tests")

# For tests that create their own repository with these rules.
files(name="files", sources=["*.py", "!*_test.py"])
