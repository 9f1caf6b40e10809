"""The `drill` command: it submits the drill's Workflow, and reads the rows from it."""
