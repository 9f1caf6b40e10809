"""The names and formats with which the WorkflowTemplate and its pods refer to each other.

`hooks` has the phases and inputs of hooks, `stages` the rounds, `trials` the drills, and `step_names` the other steps.
"""
