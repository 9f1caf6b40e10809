"""CloudNativePG on node-local volumes. `objects` reads its state, and `holds`, `rules` and `successor` decide."""
