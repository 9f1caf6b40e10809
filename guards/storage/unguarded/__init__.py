"""Find the bound volumes that nothing accounts for. Runs, `install`, `plan`, `drill` and `doctor` all use it.

`drivers` knows where a driver keeps its data, `decision` sorts the volumes, `systems` adds the storage systems that
have other data, and `advice` words the result. Only `reading` and `signs` do I/O.
"""
