"""The rule that no Kubernetes component is given a flag or a feature gate with which it does not start."""
