"""The `submit` command: submit a run and wait for its result.

Start with `workflow`, which the Python API uses too. It reaches Argo through a `backend`: the Kubernetes API or
`argo_server`. `fleet` is `submit --all`, and `preview` warns if a run will probably not finish, or if it ends a stop.
`--replace` begins in `replacement`, and `deletion` deletes its Machine.
"""
