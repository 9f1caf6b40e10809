"""What messages consist of: a rule, a cause and remedies.

Advice is data until it is printed. Start at `remedies`; `advised_runs` has the run that a remedy asks for.
`layout` turns them into lines for a person, and `sentences` into one line where a field allows no more. Register a new
rule in `rules`.
"""
