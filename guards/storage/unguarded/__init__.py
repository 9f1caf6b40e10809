"""Find the volumes that nothing accounts for (docs/storage.md#account-for-every-volume).

Runs (`guards.probes.local_volumes`), `install`, `plan`, `drill` and `doctor` all use it. Start with `decision`, which
compares the volumes with `policy`, what rollout.yaml says about them.

- `reading` reads the volumes and the storage systems. No other module does I/O.
- `drivers` knows where each volume driver keeps its data.
- `mounts` finds the writable `hostPath`s of applications, and `host_paths` the Nodes that may have their data.
- `advice` turns the questions of `model` into messages and remedies.
"""
