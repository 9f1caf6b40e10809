"""Read YAML with line numbers and limits, and write it deterministically.

`input_files` reads what the user wrote into nodes that know their line, and `mistakes` words pydantic's errors about
them. `plain` writes and reads generated manifests.
"""
