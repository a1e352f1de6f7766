# SPDX-License-Identifier: Apache-2.0
"""An HTTP endpoint that keeps the traces or profiles that nodes post to it."""

import http.server
import json
import threading

import harness


class Collector(http.server.ThreadingHTTPServer):
    """Responds with `status`, and keeps the accepted request bodies. While `is_open` is clear, it does not respond."""

    def __init__(self, content_type="application/json"):
        super().__init__((harness.HOST, 0), Handler)
        self.url = f"http://{harness.HOST}:{self.server_port}/v1/traces"
        self.content_type = content_type
        self.bodies, self.status, self.is_open = [], 200, threading.Event()
        self.is_open.set()
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def handle_error(self, request, client_address):
        """A node may give up on a request."""

    def close(self):
        self.is_open.set()
        self.shutdown()
        self.server_close()

    def spans(self, trace_id=None):
        """Return the spans of all traces or of one. Each has its resource's `node`, a `start` and an `end`."""
        return [
            {
                **span,
                "node": int(attributes(group["resource"])["service.instance.id"]),
                "start": int(span["startTimeUnixNano"]),
                "end": int(span["endTimeUnixNano"]),
            }
            for body in list(self.bodies)
            for group in json.loads(body)["resourceSpans"]
            for span in group["scopeSpans"][0]["spans"]
            if trace_id in (None, span["traceId"])
        ]


def attributes(item):
    return {row["key"]: next(iter(row["value"].values())) for row in item.get("attributes", [])}


class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        self.server.is_open.wait()
        status = self.server.status if self.headers["Content-Type"] == self.server.content_type else 415
        if status == 200:
            self.server.bodies.append(body)
        self.send_response(status)
        self.send_header("Retry-After", "1")
        self.send_header("Content-Length", "2")
        self.end_headers()
        self.wfile.write(b"{}")

    def log_message(self, *_):
        pass
