#!/usr/bin/env bash
# Unpack Debian 13's Ceph into a root folder of its own in ~/.cache/capi-rollout: 450 MB, about a minute, once.
# No package is installed on this host, and no maintainer script runs.
set -euo pipefail
root=${XDG_CACHE_HOME:-$HOME/.cache}/capi-rollout/ceph
packages=(ceph-mon ceph-mgr ceph-osd ceph-mgr-modules-core python3-rados base-files bash dash coreutils grep sed ca-certificates libc-bin
  util-linux udev) # the last two are for Rook, which looks for disks
[ "$(cat "$root/.packages" 2> /dev/null)" != "${packages[*]}" ] || exit 0
echo "install: unpacking Debian's Ceph into $root" >&2
mkdir -p "$(dirname "$root")"
work=$(mktemp -d "$root.XXXXXX")
trap 'rm -rf "$work"' EXIT
new=$work/root
mkdir -p "$work"/{lists,archives}/partial "$new"/usr/{bin,sbin,lib,lib64}
for folder in bin sbin lib lib64; do ln -s "usr/$folder" "$new/$folder"; done

touch "$work/status"
echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/debian trixie main" > "$work/sources.list"
apt=(apt-get -qq -o APT::Install-Recommends=false -o APT::Sandbox::User= -o Acquire::Languages=none
  -o Acquire::IndexTargets::deb::DEP-11::DefaultEnabled=false -o "Dir::State=$work" -o "Dir::State::status=$work/status"
  -o "Dir::Cache=$work" -o "Dir::Etc::SourceList=$work/sources.list" -o Dir::Etc::SourceParts=/dev/null)
"${apt[@]}" update >&2
"${apt[@]}" install --yes --download-only "${packages[@]}" >&2
for package in "$work"/archives/*.deb; do
  dpkg-deb --fsys-tarfile "$package" | tar -x --keep-directory-symlink --exclude ./usr/share/doc --exclude ./usr/share/man -C "$new"
done

# What the maintainer scripts would have written.
printf '%s\n' root:x:0:0::/:/bin/sh ceph:x:167:167::/:/bin/false > "$new/etc/passwd"
printf '%s\n' root:x:0: ceph:x:167: > "$new/etc/group"
rm -r "$new/var/run"; ln -s ../run "$new/var/run"
cat "$new"/usr/share/ca-certificates/mozilla/*.crt > "$new/etc/ssl/certs/ca-certificates.crt" # for the telemetry module
ldconfig -r "$new"
# bcrypt cannot be loaded into the manager's subinterpreters, which fails 13 modules. None of them needs it here.
rm -r "$new"/usr/lib/python3/dist-packages/bcrypt*
touch "$new/usr/lib/python3/dist-packages/bcrypt.py"
echo "${packages[*]}" > "$new/.packages"
rm -rf "$root"; mv "$new" "$root"
