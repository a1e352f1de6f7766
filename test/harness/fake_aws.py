# SPDX-License-Identifier: Apache-2.0
"""An imitation of S3 and of the services that issue its credentials. It records requests, and does not check signatures."""

import base64
import hashlib
import http.server
import json
import os
import re
import subprocess
import threading
import urllib.parse
from xml.sax.saxutils import escape

import harness

# Every credential contains MARK, so that a test can search for leaks.
MARK = "hunter2"
KEY_ID, SECRET, TOKEN, PASS = f"ID{MARK}", f"secret/{MARK}", f"token/+{MARK}" * 100 + "=", f"pass+{MARK}"
KEYS = {"AWS_ACCESS_KEY_ID": KEY_ID, "AWS_SECRET_ACCESS_KEY": SECRET, "AWS_SESSION_TOKEN": TOKEN}
ROLES = "/latest/meta-data/iam/security-credentials/"


def environment(variables):
    """Return an environment with @variables, in which no program can find the machine's own credentials."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")}
    return kept | {"HOME": "/nonexistent", "AWS_EC2_METADATA_DISABLED": "true"} | variables


def run_store_tests(url, variables):
    """Run the unit tests that every store must pass."""
    done = subprocess.run(
        [harness.program().parents[2] / "test/unit/objstore/test_objstore", "any_store"],
        capture_output=True,
        text=True,
        env=environment(variables | {"PYRALOG_TEST_BUCKET": url}),
        timeout=200,
        check=False,
    )
    assert done.returncode == 0 and "ok 3" in done.stdout, done.stdout + done.stderr


def error(status, code):
    return status, f"<Error><Code>{code}</Code><Message>{KEY_ID} {TOKEN}</Message></Error>"


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def do_GET(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        with self.server.lock:
            status, data = self.serve_bucket(body) if self.path.startswith("/bucket/") else self.serve_keys(body)
        data = data.encode() if isinstance(data, str) else data
        self.send_response(status)
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)

    do_PUT = do_POST = do_DELETE = do_GET

    def serve_keys(self, body):
        form, key_id = dict(urllib.parse.parse_qsl(body.decode())), self.server.key_id
        if (self.command, self.path) == ("PUT", "/latest/api/token") and self.headers["X-aws-ec2-metadata-token-ttl-seconds"]:
            return 200, PASS
        if [form.get(name) for name in ("Action", "RoleArn", "WebIdentityToken")] == ["AssumeRoleWithWebIdentity", "arn:role/a", PASS]:
            return (
                200,
                f"<AccessKeyId>{key_id}</AccessKeyId><SecretAccessKey>{SECRET}</SecretAccessKey><SessionToken>{TOKEN}</SessionToken>",
            )
        keys = json.dumps({"AccessKeyId": key_id, "SecretAccessKey": SECRET, "Token": TOKEN})
        if self.headers["Authorization" if self.path == "/container" else "X-aws-ec2-metadata-token"] == PASS:
            return 200, {ROLES: "role\n", ROLES + "role": keys, "/container": keys}[self.path]
        return error(400, "InvalidIdentityToken")

    def serve_bucket(self, body):
        path, _, query = self.path.partition("?")
        key, objects, verb = urllib.parse.unquote(path.removeprefix("/bucket/")), self.server.objects, "LIST" if query else self.command
        self.server.requests.append((self.command, self.path, self.headers))
        if verb in self.server.responses:
            return self.server.responses[verb]
        if f"Credential={self.server.key_id}/" not in self.headers["Authorization"] or self.headers["x-amz-security-token"] != TOKEN:
            return error(400, "ExpiredToken")
        if verb == "LIST":
            return 200, self.listing(dict(urllib.parse.parse_qsl(query)))
        if verb == "PUT":
            if self.headers["Content-MD5"] != base64.b64encode(hashlib.md5(body).digest()).decode():
                return error(400, "BadDigest")
            if self.headers["If-None-Match"] == "*" and key in objects:
                return error(412, "PreconditionFailed")
            objects[key] = body
            return 200, ""
        if key not in objects:
            return error(404, "NoSuchKey")
        if verb == "DELETE":
            del objects[key]
            return 204, ""
        first, last = map(int, re.findall(r"\d+", self.headers["Range"]))
        if first >= len(objects[key]):
            return error(416, "InvalidRange")
        data = objects[key][first : last + 1]
        if key in self.server.garbled:
            self.server.garbled.remove(key)
            data = data[:-1] + bytes([data[-1] ^ 1])
        return 206, data

    def listing(self, query):
        """Return a page of only one key, as S3 may."""
        after = query.get("continuation-token") or query.get("start-after", "")
        keys = [escape(key) for key in sorted(self.server.objects) if key.startswith(query.get("prefix", "")) and key > after]
        more = f"true</IsTruncated><NextContinuationToken>{keys[0]}</NextContinuationToken>" if keys[1:] else "false</IsTruncated>"
        return f"<ListBucketResult><IsTruncated>{more}{''.join(f'<Key>{key}</Key>' for key in keys[:1])}</ListBucketResult>"

    def log_message(self, *_):
        pass


class Server(http.server.ThreadingHTTPServer):
    """Serves s3://bucket, over TLS if given an SSL @context. `responses` maps a verb to the status and body that it gets instead.
    The next download of each key in `garbled` has a flipped bit."""

    request_queue_size = 64

    def __init__(self, context=None):
        super().__init__((harness.HOST, 0), Handler)
        self.objects, self.responses, self.requests, self.key_id, self.lock = {}, {}, [], KEY_ID, threading.Lock()
        self.garbled = set()
        self.endpoint = f"{'https' if context else 'http'}://{harness.HOST}:{self.server_port}"
        if context:
            self.socket = context.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()


def start_node(stack, url, variables):
    """Start a node that runs until the ExitStack @stack closes, and return its cluster."""
    settings = {"storage.shards": 1, "storage.wal.file_bytes": "1MiB", "storage.remote.url": url, "log.level": "debug"}
    cluster = stack.enter_context(harness.Cluster(1, settings, with_proxy=False))
    cluster.nodes[1].environment = environment(variables)
    cluster.start()
    return cluster


def problem(cluster):
    """Return why node 1 cannot use its store, or "" if it can."""
    with cluster.nodes[1].get("/debug/store", 60) as response:
        return json.load(response)["store_error"] or ""
