"""The part of the public Python API that submits, simulates and drills runs, and builds Hera objects.

`workflows/__init__.py` lists the public names. Start with `runs`. All parts share `errors` and `arguments`.
`own_workflows` makes a rollout a step of the user's Workflow, whose pod runs `guards/runner/submitter.py`.
"""
