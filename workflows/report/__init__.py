"""`report`: summarize a finished run. It runs on the user's machine and is read-only.

Start with `compose`, which reads the Workflow, the Cluster's Lease and Events into the document in `record`. `slots`
reconstructs when each machine was replaced, and `delays` what cost time in between. `summary` decides what is shown,
and in which words. `text`, `markdown` and `page` (HTML) only lay that out.
"""
