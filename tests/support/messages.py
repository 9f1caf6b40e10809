"""Assertions on messages that do not depend on their wording."""


def says(message: object, *facts: str) -> bool:
    """Return whether the message contains each of these names, values or commands."""
    return all(fact in str(message) for fact in facts)
