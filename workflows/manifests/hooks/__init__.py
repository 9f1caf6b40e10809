"""The Argo templates of the user's hooks, of the built-in storage steps, and of their trials.

Start with `templates`. For a `python` hook, `python_hooks` loads the user's object, `program` turns a function into a
script, and `imports` compares what it imports with `step_image`. `trials` and `trial_pods` serve drills and `tryHooks`.

A mistake that is certain to fail a hook is rejected here. `exporter/hook_notes.py` warns about likely ones, and
`site/hook_levels.py` decides which hooks apply to a pool.
"""
