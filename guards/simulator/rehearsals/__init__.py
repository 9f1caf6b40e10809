"""The named scenarios and faults that `rehearse` offers.

A scenario in `scenarios` is a whole rollout of the example cluster. A `fault` can be injected into the rollout of any
pool. Add one to the list at the end of a `_faults` module, from where `catalogue` collects it.
"""
