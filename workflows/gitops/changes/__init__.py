"""Find the machines that a git range replaces (`replacements`) or deletes (`removals`). `model` defines the results.

`enforced` decides whether a gate holds them, and `focus` narrows a tree to one cluster.
"""
