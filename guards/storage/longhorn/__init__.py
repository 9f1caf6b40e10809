"""Longhorn.

`state` parses its objects and `reading` lists them. `holds`, `wiped` and `kept` decide, without I/O.
"""
