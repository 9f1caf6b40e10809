#!/usr/bin/env bash
# Run a command beside an empty Docker daemon that ends with it; as root, after scripts/install --kind: engine.sh COMMAND...
# Both have a network without a way out, and processes, /run and /var/tmp of their own. So they meet neither a Docker nor a
# test cluster that this machine runs already.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
kept=${XDG_CACHE_HOME:-$HOME/.cache}/capi-rollout/kind
state=$kept/engine cgroup=capi-rollout-kind
fail() { printf 'engine.sh: %s\n' "$*" >&2; exit 1; }

clean() {
  find /sys/fs/cgroup -ignore_readdir_race -depth -type d -regex ".*/$cgroup\(/.*\)?" -delete || true
  rm -rf "$state"
}
outside() {
  [ "$(id -u)" = 0 ] && [ -d "$kept/docker" ] || fail "needs root and $kept/docker; next, as root: scripts/install --kind"
  exec 9> "$state.lock"
  flock --nonblock 9 || fail "another one holds $state.lock; next: the same command when that has ended"
  clean; mkdir -p "$state/tmp"; trap clean EXIT
  setpriv --pdeathsig KILL unshare --net --pid --mount-proc --kill-child "$here/engine.sh" --inside "$@"
}
daemon() {
  for folder in /etc /opt /usr/lib; do # it makes /etc/docker, /opt/containerd and /lib/modules
    mkdir -p "$state$folder"/{upper,work}
    mount -t overlay overlay -o "lowerdir=$folder,upperdir=$state$folder/upper,workdir=$state$folder/work" "$folder"
  done
  # A test may answer the containers' DNS queries here. Docker would replace a loopback address with public name servers.
  ip address add 192.0.2.53/32 dev lo
  rm -f /etc/resolv.conf; echo 'nameserver 192.0.2.53' > /etc/resolv.conf
  echo '{}' > /run/daemon.json
  # The cgroup is relative: containers stay accounted to the caller.
  unshare --mount dockerd --config-file /run/daemon.json --data-root "$state/docker" --cgroup-parent "$cgroup" \
    --add-runtime "modest=$here/runc" --default-runtime modest > "$kept/dockerd.log" 2>&1 &
  timeout 120 sh -c 'until docker version; do sleep 0.5; done' > /dev/null 2>&1 ||
    fail "dockerd does not answer after 120 s; next: tail $kept/dockerd.log"
}
inside() { # as process 1: when it ends, the kernel ends all others
  export PATH=$kept/docker/usr/sbin:$kept/docker/usr/bin:$PATH DOCKER_HOST=unix:///run/docker.sock KIND_OFFLINE=1
  unset DOCKER_CONTEXT
  mount -t tmpfs tmpfs /run
  mount --bind "$state/tmp" /var/tmp
  ip link set lo up
  daemon
  for folder in /sys/fs/cgroup /var/lib/cni; do # where `scripts/cluster down` would find a cluster of processes
    [ ! -d "$folder" ] || mount -t tmpfs tmpfs "$folder"
  done
  "$@"
}
if [ "${1:-}" = --inside ]; then inside "${@:2}"; else outside "$@"; fi
