"""`preconditions.workloads`: read what works on a Node, and compare that with the cluster after its replacement.

The modules `pods`, `controllers` and `needs` parse the API objects. `baseline`, `comparison` and `claims` make the
decisions. `reader` sends the requests, and `monitor` repeats them in the background.
"""
