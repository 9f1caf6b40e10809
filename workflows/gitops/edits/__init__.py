"""What an edit of a pool or a template does, as the API server and the controllers decide it.

- `webhooks` finds what the API server rejects, by the `schema` and by the rules for each kind.
- `stored` and `kubeadm` give a spec the form in which a controller compares it.
- `effect` decides whether machines are replaced.

The rules follow Cluster API 1.14 and the Talos providers. `scripts/cluster record edits` writes schemas.json, and
records the real controllers' verdicts for the tests. `ci/talos_schemas.py` writes talos_schemas.yaml.
"""
