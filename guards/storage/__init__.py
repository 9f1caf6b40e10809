"""What a rollout does for each *entry* under `storage` in rollout.yaml, such as `{kind: rook, disks: wiped}`.

`disks` says whether a replacement erases the data disks (`wiped`) or brings them back with their data (`kept`). Each
system has a package with five modules, which are loaded by name and by different pods. `profile` declares its checks,
waivers and permissions. `copies` tells the preconditions which data would lose its last copy, `freed` does so for a
host whose Machine is gone, and `dead` for a faulty machine. `steps` runs around each machine. The modules
`profile`, `copies` and `steps` in this folder define their interfaces.

A step goes from `pod` through `step_runner` to `sequence`, which is the place to start reading. `rules` says when
copies may be discarded, and `capacity` when the storage is back. `unguarded` finds the volumes that no entry covers,
and `snapshots` the snapshots that an entry's system does not report.
"""
