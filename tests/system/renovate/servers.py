"""What Renovate talks to, on loopback: an OCI registry, and as much of Gitea's API as a pull request needs."""

import hashlib
import json
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from tests.support.verify.trees import git

REPOSITORY = "home/metal"
_USER = {"id": 1, "login": "renovate", "email": "renovate@example.org"}
_TIME = "2026-01-01T00:00:00Z"


def manifest(tag: str) -> dict[str, Any]:
    return {"schemaVersion": 2, "manifests": [], "annotations": {"tag": tag}}


def digest(tag: str) -> str:
    return "sha256:" + hashlib.sha256(json.dumps(manifest(tag)).encode()).hexdigest()


class Servers(ThreadingHTTPServer):
    def __init__(self, origin: Path, tags: dict[str, list[str]]) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.origin = origin
        self.tags = tags
        self.pulls: list[dict[str, Any]] = []
        self.address = f"127.0.0.1:{self.server_port}"

    def registry(self, path: str) -> object:
        name, *resource = path.rsplit("/", 2)
        if not path:
            return {}
        if name not in self.tags:
            return None
        if resource == ["tags", "list"]:
            return {"name": name, "tags": self.tags[name]}
        return next((manifest(tag) for tag in self.tags[name] if resource[1] in (tag, digest(tag))), None)

    def forge(self, method: str, path: str, body: dict[str, Any]) -> object:
        path = path.replace(f"repos/{REPOSITORY}", "repo")
        if (method, path) == ("POST", "repo/pulls"):
            return self._open_pull(body)
        if path.startswith("repo/pulls/"):
            return self.pulls[int(path.split("/")[2]) - 1]
        if path.startswith("repo/"):
            return self.pulls if path == "repo/pulls" else []
        repository = {
            "id": 1,
            "full_name": REPOSITORY,
            "owner": _USER,
            "default_branch": "main",
            "ssh_url": str(self.origin),
            "allow_merge_commits": True,
            "permissions": {"admin": False, "pull": True, "push": True},
        }
        return {"user": _USER, "version": {"version": "1.24.0"}, "repo": repository}.get(path)

    def _open_pull(self, body: dict[str, Any]) -> dict[str, Any]:
        commit = git(self.origin, "rev-parse", body["head"]).strip()
        pull = {
            "number": len(self.pulls) + 1,
            "state": "open",
            "title": body["title"],
            "body": body["body"],
            "mergeable": True,
            "created_at": _TIME,
            "updated_at": _TIME,
            "user": _USER,
            "base": {"ref": body["base"]},
            "head": {"label": body["head"], "sha": commit, "repo": {"full_name": REPOSITORY}},
        }
        self.pulls.append(pull)
        return pull


class _Handler(BaseHTTPRequestHandler):
    server: Servers

    def do_GET(self) -> None:
        path = urlsplit(self.path).path
        body = json.loads(self.rfile.read(int(self.headers.get("Content-Length", 0))) or "{}")
        if path.startswith("/v2/"):
            answer = self.server.registry(path.removeprefix("/v2/"))
        else:
            answer = self.server.forge(self.command, path.removeprefix("/api/v1/"), body)

        content = json.dumps(answer).encode()
        self.send_response(404 if answer is None else 200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(content)))
        self.send_header("Docker-Content-Digest", "sha256:" + hashlib.sha256(content).hexdigest())
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(content)

    do_HEAD = do_POST = do_PATCH = do_GET

    def log_message(self, *_: object) -> None:
        pass
