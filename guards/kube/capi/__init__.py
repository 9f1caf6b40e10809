"""Read Cluster API objects into a Snapshot, and record Events on them.

Start at `observe`, which polls, and then `assemble`, which joins the objects. To read another field, change `clusters`,
`rows` (pools) or `machines`, and pass it on in `assemble`. `updates` reads in-place updates, and `control_planes/` has
what differs between providers. `marks` is the last check before a remediation. `templates` lists the
fields that replace machines, also for `export` and `plan --git`.
"""
