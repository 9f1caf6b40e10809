"""Validation of Talos settings: supported Kubernetes versions and machine configuration patches."""
