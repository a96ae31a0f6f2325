"""A webhook on the loopback interface that enforces the documented formats and limits of the services that get alerts."""
import contextlib
import json
import re
import threading
import time
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

SECRET = "hooksecret"
ROUTING_KEY = "0123456789abcdef" * 2
JSON_MEMBERS = {"id", "status", "severity", "pipeline", "connector", "tables", "summary", "remedy", "since", "link"}
# Slack allows one message a second. The other services allow more.
MIN_INTERVAL = 0.95


def violation(service: str, raw: bytes) -> str | None:
    """Why the service would reject a body, or would not show it as text."""
    body = json.loads(raw)
    if service == "slack":
        # The limit is Discord's. Mattermost and Discord read mentions in plain text.
        text = body.get("text", "")
        rules = {"size": 0 < len(text.encode("utf-16-le")) // 2 <= 2000, "markup": not re.search(r"<|@\w", text)}
    elif service == "teams":
        attachment = body["attachments"][0]
        rules = {"size": len(raw) <= 28_000, "type": body["type"] == "message",
                 "card": attachment["contentType"] == "application/vnd.microsoft.card.adaptive" and attachment["content"]["type"] == "AdaptiveCard"}
    elif service == "pagerduty":
        payload = body.get("payload", {})
        is_trigger = (body["event_action"] == "trigger" and 0 < len(payload["summary"]) <= 1024 and bool(payload["source"])
                      and payload["severity"] in {"critical", "error", "warning", "info"})
        rules = {"size": len(raw) <= 512_000, "key": body["routing_key"] == ROUTING_KEY, "dedup_key": 0 < len(body["dedup_key"]) <= 255,
                 "event": is_trigger or body["event_action"] == "resolve"}
    else:
        rules = {"members": body.keys() >= JSON_MEMBERS}
    return next((name for name, holds in rules.items() if not holds), None)


class Receiver(ThreadingHTTPServer):
    """Keeps the messages that it has accepted, and what a sender has done wrong."""

    def __init__(self, service: str) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.service = service
        self.messages: list[Any] = []
        self.violations: list[str] = []
        self.heartbeats = 0
        # The status and the `Retry-After` of the next responses.
        self.failures: list[tuple[int, int | None]] = []
        self.not_before = 0.0

    @property
    def url(self) -> str:
        query = f"?routing_key={ROUTING_KEY}" if self.service == "pagerduty" else ""
        return f"http://127.0.0.1:{self.server_port}/{SECRET}{query}"

    def settings(self) -> list[str]:
        return [f"worker.alerts.url={self.url}", f"worker.alerts.format={self.service}", f"worker.alerts.heartbeat.url={self.url}"]

    def take(self, raw: bytes) -> tuple[int, int | None]:
        now = time.monotonic()
        is_early = now < self.not_before
        if wrong := "rate" if is_early else violation(self.service, raw):
            self.violations.append(f"{wrong}: {raw!r}")
            return (429, 1) if is_early else (400, None)

        status, retry_after = self.failures.pop(0) if self.failures else (200, None)
        self.not_before = now + (retry_after or MIN_INTERVAL)
        if status == 200:
            self.messages.append(json.loads(raw))
        return status, retry_after


class Handler(BaseHTTPRequestHandler):
    server: Receiver

    def do_GET(self) -> None:
        self.server.heartbeats += 1
        self.respond(200, None)

    def do_POST(self) -> None:
        self.respond(*self.server.take(self.rfile.read(int(self.headers["Content-Length"]))))

    def respond(self, status: int, retry_after: int | None) -> None:
        # Error pages often repeat the path.
        body = b"ok" if status == 200 else f"cannot POST {self.path}".encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        if retry_after:
            self.send_header("Retry-After", str(retry_after))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: Any) -> None:
        """Keeps requests out of the test's output."""


@contextlib.contextmanager
def receiving(service: str = "json") -> Iterator[Receiver]:
    """A running receiver. The test fails if a sender has broken one of its rules."""
    with Receiver(service) as receiver:
        threading.Thread(target=receiver.serve_forever, daemon=True).start()
        try:
            yield receiver
        finally:
            receiver.shutdown()
    assert receiver.violations == []
