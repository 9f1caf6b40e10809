"""Render the simulator's records as the API server would send them. `render` chooses the function for each kind.

The parameter `capi` is the version at which Cluster API's own kinds are served: `v1beta2` or `v1beta1`.
"""
