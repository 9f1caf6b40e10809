"""The error for a mistake in a user's hook or `customize` function."""


class UserCodeError(Exception):
    """The user's code cannot be exported."""

    def __init__(self, cause: str, advice: str) -> None:
        super().__init__(f"{cause}. Nothing was written. Next: {advice}")
        self.cause = cause
        self.advice = advice
