"""Builders of the Kubernetes and Argo manifests that `export` generates from rollout.yaml.

Start with `workflows/template.py`, the Hera template of a run, whose parts are in `argo/` and `hooks/`. Its steps write
permits, and `admission/validations.py` has the rules by which the gate admits a removal that has one.

`rbac` and `checks` say who may do what. `settings` carries the config file's values to the steps, in the text that
`settings_text` writes. `sizes` has the limits that a large fleet meets, and `customize` what a user may change.
`talosctl_image` chooses the sidecar's release.
`cluster` generates a cluster's pools, and `events` has the models for `workflows/sensor.py`. `node_test/` is not
exported: `connect` deploys it in a workload cluster.

Hera takes a second to load. Commands such as `doctor` import from here too, so keep what they use free of Hera.
"""
