# shellcheck shell=bash
# What the checks in this directory share. Each runs in namespaces of its own, so it leaves no process, mount or address
# behind, and can reach nothing outside.
set -Eeuo pipefail
trap 'echo "FAILED: ${BASH_SOURCE[0]}:$LINENO: $BASH_COMMAND" >&2' ERR
unset "${!PBFT_@}" XDG_STATE_HOME
export no_proxy='*'

# skip ends a check that cannot run here. In CI that is a failure, since nobody would read the reason.
skip() {
  [ "${CI:-}" != true ] || fail "in CI, a check that cannot run fails: $*"
  echo "SKIPPED: $*"
  exit 0
}

fail() {
  echo "FAILED: $*" >&2
  exit 1
}

# require skips the check unless this machine has the given programs, and allows namespaces.
require() {
  local program
  for program in unshare "$@"; do
    command -v "$program" >/dev/null || skip "$0 needs $program"
  done
  unshare --mount --net --pid --fork --mount-proc true 2>/dev/null || skip "$0 needs root, and namespaces"
}

# isolate runs the script again in new namespaces, with the given arguments and in an empty directory, and returns only
# there. If the script fails, the end of each log in that directory is printed.
isolate() {
  if [ -n "${ISOLATED:-}" ]; then
    cd "$ISOLATED"
    mount -t tmpfs tmpfs /run
    ip link set lo up
    return
  fi

  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  ISOLATED=$work timeout -s KILL 20m unshare --mount --net --pid --kill-child --mount-proc bash "$0" "$@" && exit
  find "$work" -maxdepth 1 -name '*.log' -exec tail -v -n 8 {} +
  exit 1
}

# eventually repeats a command until it succeeds. The limit only turns a hang into a failure.
eventually() {
  local deadline=$((SECONDS + 120)) output
  until output=$("$@" 2>&1); do
    [ "$SECONDS" -lt "$deadline" ] || fail "this never succeeded: $*"$'\n'"$output"
    sleep 0.5
  done
}

# prints succeeds if the output of a command matches a pattern, whatever its exit code is.
prints() {
  local output
  output=$("${@:2}" 2>&1 || true)
  [[ $output =~ $1 ]] || fail "\"${*:2}\" did not print \"$1\", but:"$'\n'"$output"
}

healthy() {
  prints 'the cluster is healthy' pbft status --wait --timeout 2m
}
