"""LINSTOR under the Piraeus operator. Nothing here changes it: Piraeus and LINSTOR rebuild the copies.

`guards.checks.linstor` reads its state. `holds`, `setup` and `successor` decide, without I/O.
"""
