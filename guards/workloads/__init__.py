"""`preconditions.workloads`: read what works on a Node, and compare that with the cluster after its replacement.

`baseline`, `comparison` and `claims` decide, on the objects that `pods`, `controllers` and `needs` parse. `reader`
makes the requests, and `monitor` repeats them in the background.
"""
