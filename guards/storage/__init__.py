"""What a rollout does for each supported storage system.

The user declares a system with an *entry* under `storage` in rollout.yaml, such as `{kind: rook, disks: wiped}`.
`disks` says whether a replacement erases the data disks (`wiped`) or brings them back with their data (`kept`).

Each system has a package with four modules that the rest of the project loads by name:

- `profile` declares its checks, waivers and permissions, without any I/O (`guards.storage.profile`).
- `copies` tells the preconditions which volumes it covers, and which would lose their last copy
  (`guards.storage.copies`).
- `freed` tells what would be lost by wiping a host whose Machine is already gone.
- `steps` has what runs around each machine (`guards.storage.steps`).
"""
