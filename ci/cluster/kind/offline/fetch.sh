#!/usr/bin/env bash
# What kind without a registry needs of Debian, conda-forge and PyPI, fetched once; as root. Remove the folder for newer packages.
# With --nodes, also what the tests on real nodes need.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../../../.." && pwd)
kept=${XDG_CACHE_HOME:-$HOME/.cache}/capi-rollout/kind
lock=$root/ci/image/requirements.lock
python=$(cat "$root/.python-version")

once() { # NAME KEY COMMAND...: the command makes ./made in an empty folder; that is kept as NAME until KEY or command change
  [ "$(cat "$kept/$1.key" 2> /dev/null)" != "${*:2}" ] || return 0
  printf '== fetching %s\n' "$kept/$1" >&2
  rm -rf "$kept/draft" "${kept:?}/$1" "$kept/$1.key"; mkdir -p "$kept/draft"
  (cd "$kept/draft"; "${@:3}")
  mv "$kept/draft/made" "$kept/$1"; rm -rf "$kept/draft"
  echo "${*:2}" > "$kept/$1.key"
}
unpacked() { # PACKAGE...; installed, Docker would start and change the firewall of this machine
  apt-get download -qq -o APT::Sandbox::User= "$@"
  for package in *.deb; do dpkg-deb --extract "$package" made; done
}
system() { # PACKAGES: the archive of a small Debian; what debootstrap mounts goes with it, however it ends
  unshare --mount debootstrap --variant=minbase --include="$1" bookworm system > log || { tail log >&2; exit 1; }
  rm -rf system/usr/share/{doc,man,locale,info} system/var/{cache/apt,lib/apt/lists}/* system/dev/*
  tar --create --numeric-owner --file made --directory system .
}
wheels() { # those that ci/image/Containerfile installs
  "$root/.venv/bin/python" -m pip download --quiet --no-deps --only-binary :all: --python-version "$python" \
    --platform "manylinux2014_$(uname -m)" --platform "manylinux_2_28_$(uname -m)" --dest made -r "$lock"
}
local_python() { # for /usr/local, as in the official Python image
  micromamba create --yes --quiet --always-copy --prefix "$PWD/made" --relocate-prefix /usr/local --channel conda-forge "python=$python" pip
}

once docker 1 unpacked docker.io tini
once haproxy 1 unpacked haproxy liblua5.3-0 libopentracing-c-wrapper0 libopentracing1
once wheels "$(sha256sum < "$lock")" wheels
once local "$python" local_python
once python.tar 1 system python-is-python3,ca-certificates,iptables # iptables: for the image of kube-proxy
once node.tar 1 system systemd-sysv,iptables,iproute2,kmod,jq,procps,containerd,runc,containernetworking-plugins
[ "${1:-}" != --nodes ] || once postgres.tar 1 system postgresql-15
