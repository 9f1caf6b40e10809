"""What an edit of a pool or a template does, as the API server and the controllers decide it.

`schema` and `webhooks` find what the API server rejects. `stored` gives a spec the form in which a controller compares
it, with `kubeadm` for that provider's configuration. `effect` says whether machines are replaced. The rules follow
Cluster API 1.14 and the Talos providers. `scripts/cluster record edits` records their real verdicts, which the tests
compare with `plan`, and writes `schemas.json`.
"""
