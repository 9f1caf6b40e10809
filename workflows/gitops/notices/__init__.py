"""Decide which errors, warnings and notes the plan of a git range shows.

Start at `findings`, which keeps the findings of `verify` that the range has `caused`, that stand in the way of a pool
that is `rolling` out, or that concern a build of `relevance`. `objections` gives each its level in the plan.
`protection` predicts what `protect` rejects.
"""
