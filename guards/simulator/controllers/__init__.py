"""The simulated controllers of Cluster API and its providers, which `World` calls.

Start with `lifecycle`, which takes a machine from its creation to its deletion; `machine_status` reports on it.
`deployments` rolls a worker pool through its `machine_sets`, which also delete what `health_checks` marks.
`siderolabs`, `siderolabs_0_6`, `community` and `kubeadm` are the control-plane providers, and `control_plane` is what
they share.

A controller calls `touch` to publish a change of a record, and `schedule_reconcile` to wake a pool's controller.
"""
