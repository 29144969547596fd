#!/usr/bin/python3
"""A faulty proxy on port 9000 before the S3 server on port 9001, both on the test's own loopback interface.

Each request reads /fault: `FAULT PERCENT PATTERN`. PATTERN is a regular expression for `METHOD PATH`. FAULT is a status, `hang`,
`cut` (the server acts, and half of its reply arrives), or `slow` (80 ms later). The argument is the seed.
"""

import contextlib
import random
import re
import sys
import time
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

CODES = {"403": "AccessDenied", "503": "SlowDown"}
DICE = random.Random(sys.argv[1])


def fault_of(request: str) -> str | None:
    """What happens to this request."""
    match Path("/fault").read_text().split(maxsplit=2):
        case [fault, percent, pattern] if re.search(pattern.strip(), request) and DICE.randrange(100) < int(percent):
            return fault
    return None


class Proxy(BaseHTTPRequestHandler):
    """Passes requests on unchanged, since they are signed."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def relay(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        fault = fault_of(f"{self.command} {self.path}")
        if fault == "hang":
            time.sleep(60)
            self.close_connection = True
        elif fault in CODES:
            error = f"<Error><Code>{CODES[fault]}</Code><Message>{CODES[fault]}</Message></Error>".encode()
            self.answer(int(fault), [("Content-Length", str(len(error)))], b"" if self.command == "HEAD" else error)
        else:
            time.sleep(0.08 if fault == "slow" else 0)
            self.forward(body, is_cut=fault == "cut")

    def forward(self, body: bytes, is_cut: bool) -> None:
        with contextlib.closing(HTTPConnection("127.0.0.1", 9001)) as server:
            server.request(self.command, self.path, body, dict(self.headers))
            reply = server.getresponse()
            data = reply.read()

        headers = [(name, value) for name, value in reply.getheaders() if name != "Transfer-Encoding"]
        if reply.getheader("Content-Length") is None:
            headers.append(("Content-Length", str(len(data))))
        if is_cut:
            self.close_connection = True
        if data or not is_cut:
            self.answer(reply.status, headers, data[: len(data) // 2] if is_cut else data)

    def answer(self, status: int, headers: list[tuple[str, str]], data: bytes) -> None:
        self.send_response_only(status)
        for name, value in headers:
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(data)

    def handle(self) -> None:
        """restic is killed after a timeout."""
        with contextlib.suppress(ConnectionError):
            super().handle()

    do_DELETE = do_GET = do_HEAD = do_POST = do_PUT = relay


ThreadingHTTPServer.request_queue_size = 64
ThreadingHTTPServer(("127.0.0.1", 9000), Proxy).serve_forever()
