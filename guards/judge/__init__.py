"""The one list of rules for versions, flags, images and Talos patches, shared by `export`, `verify`, `plan` and runs.

Each command describes a pool's next machine as a `Successor` (successor.py), with the inputs that it has, and shows
the findings (findings.py) of the list (rules.py). The package does no I/O: talosctl and image lookups are passed in.
"""
