# SPDX-License-Identifier: Apache-2.0
"""An OAuth issuer for tests. It signs tokens with the openssl command."""

import base64
import contextlib
import http.server
import json
import re
import ssl
import threading
import time

from certificates import openssl


def encode(data):
    return base64.urlsafe_b64encode(data if isinstance(data, bytes) else json.dumps(data).encode()).decode().rstrip("=")


def present(fields):
    return {name: value for name, value in fields.items() if value is not None}


class Key:
    """A signing key with the id @name. It is an RSA key if it has at least 1,024 @bits."""

    def __init__(self, directory, name, bits=256):
        self.path, self.name, self.size = directory / f"{name}.pem", name, (bits + 7) // 8
        if bits >= 1024:
            openssl("genrsa", "-primes", 3, "-out", self.path, bits)
            modulus = bytes.fromhex(openssl("rsa", "-in", self.path, "-modulus", "-noout").decode().split("=")[1])
            self.algorithm, self.public = "RS256", {"kid": name, "kty": "RSA", "e": "AQAB", "n": encode(modulus)}
        else:
            openssl("ecparam", "-name", f"P-{bits}", "-genkey", "-out", self.path)
            point = openssl("ec", "-in", self.path, "-pubout", "-outform", "DER")[-2 * self.size :]
            self.algorithm = f"ES{min(bits, 512)}"
            self.public = {"kid": name, "kty": "EC", "crv": f"P-{bits}", "x": encode(point[: self.size]), "y": encode(point[self.size :])}

    def token(self, header=None, **claims):
        """Return a valid token, except for the given @header fields and @claims. None removes one."""
        header = present({"alg": self.algorithm, "kid": self.name} | (header or {}))
        text = (
            encode(header)
            + "."
            + encode(present({"iss": "issuer", "aud": "pyralog", "sub": "ann", "exp": int(time.time()) + 3600} | claims))
        )
        padding = ["-sigopt", "rsa_padding_mode:pss", "-sigopt", "rsa_pss_saltlen:digest"] if header["alg"][0] == "P" else []
        signature = openssl("dgst", f"-sha{header['alg'][2:]}", "-sign", self.path, *padding, stdin=text.encode())
        if self.public["kty"] == "EC":
            numbers = re.findall(rb"INTEGER +:(\w+)", openssl("asn1parse", "-inform", "DER", stdin=signature))
            signature = b"".join(int(number, 16).to_bytes(self.size, "big") for number in numbers)
        return f"{text}.{encode(signature)}"


class Handler(http.server.BaseHTTPRequestHandler):
    def respond(self, body):
        self.server.request_count += 1
        self.server.is_responsive.wait()
        with contextlib.suppress(OSError):
            self.send_response(self.server.status)
            self.send_header("Content-Length", len(data := json.dumps(body).encode()))
            self.end_headers()
            self.wfile.write(data)

    def do_GET(self):
        self.respond({"keys": [key.public for key in self.server.keys]})

    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        now = int(time.time())
        self.respond({"access_token": self.server.keys[0].token(iat=now, exp=now + self.server.token_seconds)})

    def log_message(self, *_):
        pass


class Issuer(http.server.ThreadingHTTPServer):
    """Responds to GET with its @keys, and to POST with a token. With an @identity, it uses TLS."""

    def __init__(self, keys, identity=None):
        super().__init__(("127.0.0.1", 0), Handler)
        self.keys, self.status, self.request_count, self.token_seconds, self.is_responsive = keys, 200, 0, 3600, threading.Event()
        self.url = f"{'https' if identity else 'http'}://127.0.0.1:{self.server_port}/"
        self.settings = {"auth.oauth.issuer": "issuer", "auth.oauth.audience": "pyralog", "auth.oauth.jwks_url": self.url}
        if identity:
            self.socket = identity.context(ssl.PROTOCOL_TLS_SERVER).wrap_socket(self.socket, server_side=True)
            self.settings["auth.oauth.ca_file"] = identity.ca
        self.is_responsive.set()
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()
