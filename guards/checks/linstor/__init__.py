"""LINSTOR under the Piraeus operator, whose Kubernetes objects do not report its replicas.

Start with `state`, which says which replicas count as copies. `health` is the health check on that state, and the
preconditions and steps in `guards.storage.linstor` use it too.

`reading` builds the state from `kubernetes_objects`, `storage_classes` and LINSTOR's REST API (`controller`). If that
API needs a client certificate, `metrics` supplies the same facts, as far as possible.
"""
