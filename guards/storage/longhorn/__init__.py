"""Support for Longhorn, which replicates each volume across the disks of several Nodes.

`reading` lists its objects, and `objects` parses them into the facts of `state`. `holds`, `drains`, `wiped`, `kept`
and `successor` decide, without I/O.
"""
