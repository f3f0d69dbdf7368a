"""The Pants plugin with this repository's target types and rules.

The rules only declare the inputs and outputs of sandboxes. The work is done in `tools/`.

- `step` and `target_types`: `strake_step`, a hermetic build step that runs in a tools tree.
- `brands`: the targets of each vendor's brand, from its brand.toml.
- `packages`: `debian_packages`, one package set of a Debian lock.
- `optional_files`: like `files`, for globs that may match nothing.
- `wheels`: locked Python packages for steps and for protoc.
- `protobuf`: Python code generation for `protobuf_source(s)`, with protoc from a locked wheel.
- `compiled`: `compiled_modules`, a library built with mypyc.
- `pytest_venv`: runs tests in the virtual environment of `./strake`.
- `pytest_batches` and `batching`: group test files into batches, and report how far a run is.
- `type_check`: runs mypy in that environment, for the check goal.
- `ruff`: ruff for the lint, fix and fmt goals.
- `script_lint`: ShellCheck and ESLint for the lint goal.
- `container` and `container_target`: `container_image`, an image that is built as a step.
- `suite_inputs`: `source_tree` and `test_suites`, for tests that read the tree or run other tests.
- `remote`: the options that send steps to a worker.
- `layout`: pure functions for the sandbox layout. It does not import Pants.
- `register`: the plugin's entry point.

These modules run on Pants' CPython 3.9, not on the 3.15 that the rest of the tree uses.
"""
