"""Follow machines and pools from one poll to the next."""
