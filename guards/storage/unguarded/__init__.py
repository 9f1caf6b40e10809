"""Find the bound volumes that nothing accounts for. Runs, `install`, `plan`, `drill` and `doctor` all use it.

`drivers` knows where a driver keeps its data, `decision` sorts the volumes, and `advice` words the result. Only
`reading` does I/O.
"""
