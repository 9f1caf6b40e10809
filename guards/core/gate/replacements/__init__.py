"""When a replacement is complete, and what it waits for until then. Start at `records`.

Once `machines.tracking` has found the successor, a replacement waits for its `hooks`, whose inputs are in `departures`,
then for its `soak` time and `checks`, and last for the workloads in its `baselines`. `cluster_baseline` keeps
what the whole rollout owes, and `rollout_machines` which machines it has replaced. `node_tests` picks the tests that a
successor must pass, and `running_hooks` says whether the run is calling hooks. `etcd_members` waits for the
member of a control-plane machine that a person has deleted.

`holds.replacements` and `conditions.data_safety` decide which removals an open replacement delays.
"""
