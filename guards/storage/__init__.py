"""What a rollout does for each supported storage system.

Each system has a package with three modules that the rest of the project loads by name:

- `profile` declares its checks, waivers and permissions, without any I/O (`guards.storage.profile`).
- `copies` tells the preconditions which volumes it covers, and which would lose their last copy
  (`guards.storage.copies`).
- `steps` has what runs around each machine (`guards.storage.steps`).
"""
