"""What a `customize` function may change."""
