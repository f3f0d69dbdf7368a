"""Drive the build from `./strake`.

The parts, from top to bottom:

    doctor       checks of the prerequisites for building, booting and testing Strake on this host
    cleanup      finds and deletes what a build can make again
    editor_venv, generated_finder
                 a virtual environment for editors; its import hook for protobuf modules
    npm          Node.js and npm packages for tests and linters, pinned by version and digest
    conda        downloads packages from conda-forge, which has the test programs that Debian lacks
    head_start   unpacks tools trees while Pants starts
    sorted_zip   makes the pex tool reproducible
    cache        keeps generated directories between runs
    interpreter  the command that starts a child process on this program's Python
    pants        runs Pants and follows the progress of its steps
"""
