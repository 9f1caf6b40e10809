"""Decide what each finding means for a git range, and judge the machines that it deletes.

Start at `findings`, which marks the findings that the range has `caused`, that stand in the way of a pool that is
`rolling` out, or that concern a build of `relevance`. `unrelated` lowers the errors about other applications.
`objections` judges removals and upgrades, and `protection` predicts what `protect` rejects.
"""
