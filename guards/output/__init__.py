"""A step's log, and the outputs that it stores in the Workflow.

Start with `journal`. `timeline` and `event_log` keep the log and the run events within their size limits.
`ending` lays out a failure.
"""
