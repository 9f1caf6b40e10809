"""The one list of rules for versions, flags, images and Talos patches, shared by `export`, `verify`, `plan` and runs.

Each command describes a pool's next machine as a `Successor` (`successor`), with the inputs that it has, and shows the
`findings` of the list in `rules`. The package does no I/O: talosctl and image lookups are passed in.

- The rules are in `versions`, `talos_versions`, `kubeadm`, `etcd`, `removed_flags`, `images`, `bootstrap_manifests`
  and `talos`. A rule's name is that of its function. A new one needs a row in tests/guards/judge/commits.py.
- `os_images`, `talos_images` and `talos_version_sources` work out what the machine would run.
- A new release goes into the tables of `flag_table`, `talos_version_sources` and `talos.releases`.
- For a new input, change each builder of a `Successor`: `guards.probes.successor_reader`, and in `verify` and `export`.
"""
