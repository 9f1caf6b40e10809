"""LINSTOR under the Piraeus operator, whose Kubernetes objects do not report its replicas.

- `controller` queries LINSTOR's REST API.
- `metrics` and `declared` supply the same facts, as far as possible, if that API needs a client certificate.
- `reading` joins the result with `kubernetes_objects` into a `state.LinstorState`, using `volumes` and `replicas`.
- `health` is the health check. The preconditions and steps in `guards.storage.linstor` use the same state.
"""
