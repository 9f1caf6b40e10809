"""Longhorn.

`state` parses its objects and `reading` lists them. `holds`, `drains`, `wiped`, `kept` and `successor` decide,
without I/O.
"""
