"""Look up what a tree says about its clusters, for the rules and for `plan`.

Start at `references`. `topology` derives the pools of a ClusterClass, and `comparison` pairs each object with its
earlier version. `successor_reader` describes a pool's next machine, as the input of the rules in `guards.judge`.
`providers` tells which of the two Talos providers runs an object.
"""
