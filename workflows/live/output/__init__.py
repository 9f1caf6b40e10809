"""What `status` prints. `status_builder` fills in the `document` from a Situation, and `screen` renders that as text.

The docstrings of the document's fields become status.schema.json. `plan` shares the part in `gate_status`.
"""
