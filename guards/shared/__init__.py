"""Names and formats that the steps and the exported manifests share."""
