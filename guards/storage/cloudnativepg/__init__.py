"""CloudNativePG on node-local volumes. `objects` reads its state, and `rules` and `successor` decide."""
