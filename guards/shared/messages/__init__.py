"""What messages consist of: a rule, a cause and remedies.

Advice is data until it is printed. Start at `remedies`; `advised_runs` has the run that a remedy asks for, and
`sentences` turns them into text. Register a new rule in `rules`.
"""
