"""LINSTOR under the Piraeus operator, whose Kubernetes objects do not report its replicas.

`controller` asks its REST API. If that needs TLS, `metrics` and `declared` take its place. `reading` joins the result
with Kubernetes objects into a `state.State`, and `health` is the check. `guards.storage.linstor` builds the rest of the
`storage` entry on the same state.
"""
