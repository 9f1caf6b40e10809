"""Read a cluster's live state, and describe it for `status`, `plan`, `doctor` and the other commands.

`polling` reads the cluster, its Lease and its runs into a `Situation`. Most other modules derive notices from it. A
notice (class `Insight`) is one error, warning or note for the operator, with the commands to run. `insights` collects
the notices, `status_builder` builds the JSON output, and `screen` renders that as text.
"""
