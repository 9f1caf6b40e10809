"""Results of earlier mutation runs, stored under the digest of what they depend on."""

import hashlib
import json
import sqlite3
from pathlib import Path
from typing import Any


def digest(*texts: str) -> str:
    return hashlib.sha256("\0".join(texts).encode()).hexdigest()[:16]


class Cache:
    """JSON values by kind and key. Each is stored at once, so an interrupted run loses nothing."""

    def __init__(self, path: Path) -> None:
        path.parent.mkdir(parents=True, exist_ok=True)
        self._database = sqlite3.connect(path, isolation_level=None)
        self._database.executescript(
            "PRAGMA journal_mode = WAL; PRAGMA synchronous = OFF;"
            "CREATE TABLE IF NOT EXISTS results (kind, key, value, PRIMARY KEY (kind, key))"
        )

    def get(self, kind: str, key: str) -> Any:
        row = self._database.execute("SELECT value FROM results WHERE kind = ? AND key = ?", (kind, key)).fetchone()
        return json.loads(row[0]) if row else None

    def put(self, kind: str, key: str, value: object) -> None:
        self._database.execute("REPLACE INTO results VALUES (?, ?, ?)", (kind, key, json.dumps(value)))

    def forget(self, *kinds: str) -> None:
        for kind in kinds:
            self._database.execute("DELETE FROM results WHERE kind = ?", (kind,))

    def close(self) -> None:
        self._database.close()
