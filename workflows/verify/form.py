"""The output formats of `verify`.

This is a separate module so that the CLI can list the formats without importing the rendering code.
"""

from enum import StrEnum


class ReportFormat(StrEnum):
    TABLE = "table"
    JSON = "json"
    SARIF = "sarif"
    GITHUB = "github"
