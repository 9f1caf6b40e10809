"""A step's log, and the outputs that it stores in the Workflow."""
