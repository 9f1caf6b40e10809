"""The `brake` and `release` commands, which pause and resume Cluster API's reconciliation.

`brake` and `release` have each command's questions and output. `pause` writes and removes the annotation, and `armed`
decides when `watch --arm-brake` pauses by itself.
"""
