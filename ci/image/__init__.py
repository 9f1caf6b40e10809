"""Build the step image without Docker. The Containerfile builds the same content with a container engine."""
