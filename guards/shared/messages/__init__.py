"""What messages consist of: a rule, a cause and remedies.

Advice is data until it is printed. Start at `remedies`; `sentences` turns it into text. Register a new rule in `rules`.
"""
