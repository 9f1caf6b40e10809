"""Read the state, result and history of a run from its Workflow.

Start at `nodes`, and then `step_results`. A step asks `run_status` whether it may continue, and follows its `rounds`,
`hooks` and `suspensions`. The exit handler uses `run_result`. `unstarted` explains a pod that cannot start, for hooks
and drills. `triggered` builds the Workflow of a new run, and `applied` reads the installed WorkflowTemplate.

`synchronization` reads the cluster's mutex and the queue of a fleet, and `queued_runs` those that wait for the mutex.
`backstop` reads how earlier runs have ended, `shutdowns` when a person ended one, and `history` collects
a run's events. `starts` reads whether the next run can start by itself, and `shown` what `--replace` has shown.
"""
