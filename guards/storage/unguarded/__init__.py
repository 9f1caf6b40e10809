"""Find the bound volumes that nothing accounts for. Runs, `install`, `plan`, `drill` and `doctor` all use it.

- `reading` and `signs` read the volumes and the storage systems. No other module does I/O.
- `drivers` knows where each volume driver keeps its data.
- `decision` compares the volumes with what rollout.yaml says about them.
- `systems` does the same for data that has no volume, such as Ceph's buckets.
- `advice` turns the result into messages and remedies.
"""
