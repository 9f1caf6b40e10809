"""The pydantic models of the sections of `rollout.yaml`. `site/keys.py` puts them together.

The docstrings of the models and of their attributes become the JSON schema and the reference page. A model validates
only its own section. `forms` has the base class and the patterns, each with its words for an error message.
"""
