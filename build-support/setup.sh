# Shell functions shared by ./pants and ./strake. This file is sourced, not executed.

die() { # die MESSAGE HINT
  printf 'error: %s\nhint: %s\n' "$1" "$2" >&2
  exit 1
}

# require_programs: stop with a clear error on a host that cannot even run the launchers.
require_programs() {
  local name
  for name in cat cut ln mkdir mktemp mv readlink sha256sum stat; do
    command -v "$name" >/dev/null && continue
    [[ $OSTYPE == linux* ]] || die \
      "Strake builds only on Linux, and this host runs $OSTYPE" "use an x86-64 Linux host or VM"
    die "there is no $name in PATH" "install the package coreutils"
  done
}
require_programs

# export_snapshot_setting: check STRAKE_DEBIAN_SNAPSHOT. Without it, refuse the file that it has
# replaced, which may turn the archive off. Must match tools/debian/settings.py.
export_snapshot_setting() {
  local value=${STRAKE_DEBIAN_SNAPSHOT:-} base=${XDG_CONFIG_HOME:-} file
  case $value in
    "") ;;
    off | http://* | https://*) export STRAKE_DEBIAN_SNAPSHOT && return ;;
    *) die "STRAKE_DEBIAN_SNAPSHOT is '$value'" "set it to off, or to the archive's URL" ;;
  esac
  [[ $base == /* ]] || base=$HOME/.config
  for file in {"$base","$(unset HOME && echo ~)/.config"}/strake/debian-snapshot; do
    [[ ! -r $file ]] ||
      die "$file is no longer read" "set STRAKE_DEBIAN_SNAPSHOT to its content, and delete it"
  done
}

# clean_environment: unset variables that could change the build. Settings for package sources and
# Pants' runtime options are kept.
clean_environment() {
  local name
  for name in "${!PEX_@}" "${!PIP_@}" "${!PYTHON@}"; do
    case $name in
      PIP_INDEX_URL | PIP_EXTRA_INDEX_URL | PIP_NO_INDEX | PIP_FIND_LINKS | PIP_CONFIG_FILE) ;;
      PIP_CERT | PIP_CLIENT_CERT | PIP_TRUSTED_HOST | PIP_PROXY | PIP_*TIMEOUT | PIP_RETRIES) ;;
      PIP_CACHE_DIR | PIP_KEYRING_PROVIDER) ;;
      *) unset "$name" ;;
    esac
  done
  # Git sets these in hooks, where they can point to another repository.
  unset GIT_DIR GIT_WORK_TREE GIT_INDEX_FILE GIT_COMMON_DIR GIT_OBJECT_DIRECTORY GIT_NAMESPACE \
    GIT_ALTERNATE_OBJECT_DIRECTORIES GIT_PREFIX
  unset BASH_ENV CDPATH LANGUAGE VIRTUAL_ENV PANTS_VERSION PANTS_SHA PANTS_BUILDROOT_OVERRIDE
  # The official `pants` launcher sets these. Pants would take it for an outdated one.
  unset "${!SCIE@}"
  export LC_ALL=C.UTF-8
  [[ ${HOME:-} == /* ]] || { unset HOME && HOME=~ && export HOME; }
}

# cache_dir: create the cache directory and print its path. Must match tools/workspace.py.
cache_dir() {
  local base=${XDG_CACHE_HOME:-}
  # A relative path is ignored (XDG Base Directory specification).
  [[ $base == /* ]] || base=$HOME/.cache
  mkdir -p "$base/strake" 2>/dev/null && [[ -w $base/strake ]] || die \
    "the cache $base/strake cannot be written" \
    "set XDG_CACHE_HOME to a writable directory with 20 GB free"
  printf '%s\n' "$base/strake"
}

# any_python: print a Python interpreter that can run the scripts in build-support.
any_python() {
  local name
  # Our own comes first, because python3 may be a version manager's script, which starts slowly.
  for name in "${STORE:-}"/bin/python3.15 python3 /usr/bin/python3 /usr/libexec/platform-python; do
    "$name" -I -c 'import ctypes, lzma, sys; sys.exit(sys.version_info < (3, 6))' 2>/dev/null ||
      continue
    printf '%s\n' "$name"
    return
  done
  die "no Python 3 was found in PATH" "install the package python3"
}

# require_sandbox: stop if this host denies the namespaces of build steps. Call it before a first
# download, so that nobody waits for one in vain. The hint must match tools/sandbox/hints.py.
require_sandbox() {
  local problem python
  python="$(any_python)" || exit
  problem="$("$python" -I - 2>&1 <<'PY'
import ctypes, os, sys
NEW_MOUNTS, NEW_USER = 0x00020000, 0x10000000
unshare, uid = ctypes.CDLL(None, use_errno=True).unshare, os.geteuid()
if uid == 0 and unshare(NEW_MOUNTS) == 0:
    sys.exit()
if unshare(NEW_MOUNTS | NEW_USER) != 0:
    sys.exit("cannot create a user namespace: " + os.strerror(ctypes.get_errno()))
try:  # AppArmor denies only this step.
    for name, text in (("setgroups", "deny"), ("uid_map", "0 %d 1" % uid)):
        with open("/proc/self/" + name, "w") as file:
            file.write(text)
except OSError as error:
    sys.exit("cannot map the IDs of a user namespace: " + error.strerror)
PY
  )" || die "the build's sandbox does not work on this host: $problem" \
    "allow user namespaces: on Ubuntu, run sudo sysctl\
 kernel.apparmor_restrict_unprivileged_userns=0; elsewhere, check the sysctls\
 user.max_user_namespaces and kernel.unprivileged_userns_clone; a container needs --privileged"
}

# lock FILE: wait for an exclusive lock, which is held until descriptor 9 is closed.
lock() {
  mkdir -p "${1%/*}"
  exec 9>"$1"
  "$(any_python)" -I -c 'import fcntl; fcntl.flock(9, fcntl.LOCK_EX)'
}

# named_python MINOR VARIABLE: print the real path of the interpreter that the user has named, which
# must be a CPython 3.MINOR with all that we use of its standard library.
named_python() {
  local minor=$1 variable=$2 answer
  answer="$("${!variable}" -I - "$minor" 2>&1 <<'PY'
import os, platform, sys
if platform.python_implementation() != "CPython" or sys.version_info[:2] != (3, int(sys.argv[1])):
    sys.exit("it is " + platform.python_implementation() + " " + platform.python_version())
import ctypes, ensurepip, lzma, sqlite3, ssl, venv, zlib
if sys.version_info >= (3, 11) and not hasattr(os, "pidfd_open"):
    sys.exit("it was built without os.pidfd_open")
if os.path.exists(os.path.join(sys.base_prefix, "conda-meta")):
    sys.exit("conda's Python finds its libraries only in an activated environment")
print(os.path.realpath(getattr(sys, "_base_executable", sys.executable)))
PY
  )" || die "$variable is ${!variable}, which cannot be used: ${answer##*$'\n'}" \
    "name a complete CPython 3.$minor, or unset the variable to use the locked one"
  printf '%s\n' "${answer##*$'\n'}"
}

# locked_python MINOR RELEASE: print the path of the CPython 3.MINOR that is locked for a Debian
# RELEASE, and unpack it on first use. The path is relative to $STORE/bin, because the cache may be
# mounted at another path.
locked_python() {
  local pins="$ROOT/3rdparty/debian/$2.lock" key python link
  # On a host with an older C library, the interpreter names its own loader by an absolute path.
  key="$(cat "$pins" "$ROOT/build-support/cpython.py" - <<<"$STORE" | sha256sum)"
  link="$STORE/cpython/for-${key:0:16}"
  if [[ ! -x $link ]]; then
    export_snapshot_setting
    trust_host_certificates
    python="$("$(any_python)" -I -B "$ROOT/build-support/cpython.py" "$STORE" "$pins" \
      "cpython3$1")" || exit
    replace_link "../${python#"$STORE/"}" "$link"
  fi
  readlink "$link"
}

# replace_link TARGET LINK: make LINK a symbolic link to TARGET, atomically.
replace_link() {
  ln -sfn "$1" "$2.$$"
  mv -T "$2.$$" "$2"
}

# provide_python MINOR VARIABLE RELEASE: link an interpreter into the store under a
# host-independent name, which tests, tools and steps use. It is the one that VARIABLE names, or
# else the locked one. Afterwards, INTERPRETER has its path, and INTERPRETER_KEY a short name for it.
# The name has the version, because clones of different commits share the store.
provide_python() {
  local link="$STORE/bin/python3.$1" target
  if [[ -n ${!2:-} ]]; then
    target="$(named_python "$1" "$2")" || exit
  else
    target="$(locked_python "$1" "$3")" || exit
  fi
  if [[ "$(readlink "$link")" != "$target" ]]; then
    mkdir -p "$STORE/bin"
    replace_link "$target" "$link"
  fi
  INTERPRETER="$(cd "$STORE/bin" && readlink -f "$target")"
  INTERPRETER_KEY="$(sha256sum <<<"$target")"
  INTERPRETER_KEY=${INTERPRETER_KEY:0:6}
}

# use_safe_paths CHARACTERS LENGTH SCRIPT ARGUMENT...: if the path of the clone or the cache
# contains one of CHARACTERS or exceeds LENGTH, re-execute SCRIPT with both mounted at safe paths.
use_safe_paths() {
  local characters=$1 length=$2 path
  shift 2
  for path in "$ROOT" "$CACHE"; do
    [[ $path == *[$characters]* || ${#path} -gt $length ]] || continue
    exec "$(any_python)" -I "$ROOT/build-support/safe_paths.py" "$ROOT" "$CACHE" "$@"
  done
}

# certificates: print the path of the host's CA bundle, or else of the unpacked Debian bundle.
certificates() {
  local file
  for file in "${SSL_CERT_FILE:-}" /etc/ssl/certs/ca-certificates.crt \
    /etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem /etc/pki/tls/certs/ca-bundle.crt \
    /etc/ssl/ca-bundle.pem /etc/ssl/cert.pem "$STORE"/cpython/*/usr/share/ca-certificates.crt; do
    [[ ! -f $file ]] || { printf '%s\n' "$file" && return; }
  done
}

# trust_host_certificates: make Python and pip use the host's CA bundle, unless the user configured
# one. The locked interpreters would look for it only where Debian has it, and pip's built-in bundle
# lacks the CA of a corporate proxy.
trust_host_certificates() {
  local bundle
  bundle="$(certificates)"
  [[ -n ${SSL_CERT_FILE:-} || -z $bundle ]] || export SSL_CERT_FILE=$bundle
  [[ -z ${PIP_CERT:-} ]] || return 0
  ! grep -qsE '^cert *[=:]' /etc/pip.conf /etc/xdg/pip/pip.conf "$HOME/.pip/pip.conf" \
    "${XDG_CONFIG_HOME:-$HOME/.config}/pip/pip.conf" "${PIP_CONFIG_FILE:-}" || return 0
  export PIP_CERT="${REQUESTS_CA_BUNDLE:-${CURL_CA_BUNDLE:-$bundle}}"
}

# install_packages PYTHON LOCK OPTION...: run a pip command on the packages of a hashed lock file.
install_packages() {
  local python=$1 lock=$2
  local -x PIP_USER=0 PIP_REQUIRE_VIRTUALENV=0
  shift 2
  trust_host_certificates
  "$python" -m pip "$@" -qq --disable-pip-version-check --require-hashes --no-deps \
    --only-binary :all: -r "$lock" || die \
    "the packages in $lock could not be installed" \
    "see pip's output above; the package index is set in pip.conf or PIP_INDEX_URL"
}

# venv_dir: print the path of the virtual environment in which ./strake and the tests run.
# Call `provide_python 15` first. Increment the number whenever the output of provide_venv changes.
venv_dir() {
  local key
  key="$(sha256sum <"$ROOT/3rdparty/python/default.lock")"
  printf '%s\n' "$CACHE/cli/1-${key:0:14}-$INTERPRETER_KEY"
}

# venv_has DIR MARKER: also fails if the cache was moved or the interpreter was replaced.
venv_has() {
  [[ (-e $1/.ok || -e $1/$2) && -x $INTERPRETER && -x $1/bin/python ]]
}

# provide_venv DIR MARKER: install the default lock, unless that is done. The marker .ok stands for
# all of its packages, and .few for those of a first boot.
provide_venv() {
  local dir=$1 marker=$2 pins="$ROOT/3rdparty/python/default.lock"
  local few="click|markdown-it-py|mdurl|pycdlib|pygments|rich"
  ! venv_has "$dir" "$marker" || return 0
  lock "$CACHE/cli/.lock"
  if ! venv_has "$dir" "$marker"; then
    echo "setting up ./strake (first use only)" >&2
    if ! venv_has "$dir" .few; then
      rm -rf "$dir"
      "$INTERPRETER" -m venv "$dir"
    fi
    if [[ $marker == .few ]]; then
      sed -En "/^($few)==/,/[^\\\\]\$/p" "$pins" >"$dir/few.txt"
      pins=$dir/few.txt
    fi
    install_packages "$dir/bin/python" "$pins" install --no-compile
    touch "$dir/$marker"
  fi
  exec 9>&-
}

# stop_stale_daemon ROOT STORE: stop the work tree's pantsd if it would not see the files as they are.
# It keeps a deleted store open, so every build would fail. After a large checkout, it works through
# the changes for up to minutes, and builds from the old files meanwhile.
stop_stale_daemon() {
  local root=$1 store=$2 known="" was="" now head changed=0 file tries=0 pid
  mkdir -p "$store" "$root/.pids"
  now="$(stat -c '%i %W' "$store") $store"
  head="$(git -C "$root" rev-parse --quiet --verify HEAD 2>/dev/null)" || true
  [[ ! -f $root/.pids/store ]] || { read -r known && read -r was; } <"$root/.pids/store" || true
  [[ $now != "$known" || $head != "$was" ]] || return 0
  if [[ $head != "$was" ]]; then
    changed="$(git -C "$root" diff-tree -r --name-only "$was" "$head" 2>/dev/null | wc -l)" || was=""
  fi
  # If the store's path has changed, pantsd restarts by itself.
  for file in "$root"/.pids/*/pantsd/pid; do
    [[ -f $file && $known == *" $store" ]] || continue
    [[ $now != "$known" || -z $was ]] || ((changed > 100)) || continue
    pid="$(<"$file")"
    [[ "$(tr -d '\0' <"/proc/$pid/cmdline")" == "pantsd [$root]"* ]] || continue
    kill "$pid" || continue
    while [[ -n "$(tr -d '\0' <"/proc/$pid/cmdline")" ]] && ((tries++ < 100)); do sleep 0.1; done
  done 2>/dev/null
  printf '%s\n' "$now" "$head" >"$root/.pids/store"
}
