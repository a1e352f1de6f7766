# SPDX-License-Identifier: Apache-2.0
"""Issues certificates for tests, with the openssl command."""

import ssl
import subprocess
import tempfile
import time
from pathlib import Path

NEW_KEY = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-noenc"]


def openssl(*words, stdin=b""):
    return subprocess.run(["openssl", *map(str, words)], input=stdin, capture_output=True, check=True, timeout=60).stdout


def redate(cert, key, ca_cert, ca_key, from_s, until_s):
    """Issue the certificate in the file @cert again, valid from @from_s until @until_s seconds from now."""
    request = openssl("x509", "-x509toreq", "-in", cert, "-key", key, "-copy_extensions", "copy")
    start, end = (time.strftime("%y%m%d%H%M%SZ", time.gmtime(time.time() + seconds)) for seconds in (from_s, until_s))
    with tempfile.TemporaryDirectory() as directory:
        config, index = Path(directory, "config"), Path(directory, "index")
        index.touch()
        config.write_text(
            f'[ca]\ndatabase = "{index}"\nrand_serial = yes\npolicy = names\ncopy_extensions = copy\n[names]\ncommonName = supplied\n'
        )
        Path(f"{cert}.new").write_bytes(
            openssl(
                "ca",
                "-batch",
                "-notext",
                "-config",
                config,
                "-name",
                "ca",
                "-md",
                "sha256",
                "-outdir",
                directory,
                "-cert",
                ca_cert,
                "-keyfile",
                ca_key,
                "-startdate",
                start,
                "-enddate",
                end,
                "-in",
                "/dev/stdin",
                stdin=request,
            )
        )
    Path(f"{cert}.new").replace(cert)


class Identity:
    """The files of one certificate, and those of the authority that its owner trusts."""

    def __init__(self, ca, cert, key):
        self.ca, self.cert, self.key = str(ca), str(cert), str(key)

    def settings(self):
        """Return the configuration keys of a node."""
        return {"tls.ca_file": self.ca, "tls.cert_file": self.cert, "tls.key_file": self.key}

    def options(self):
        """Return the options of pyralog and pyralog-load."""
        return [f"--tls-ca={self.ca}", f"--tls-cert={self.cert}", f"--tls-key={self.key}"]

    def context(self, protocol=ssl.PROTOCOL_TLS_CLIENT):
        context = ssl.SSLContext(protocol)
        context.load_verify_locations(self.ca)
        context.load_cert_chain(self.cert, self.key)
        return context


class Authority:
    """A certificate authority that keeps its files in @directory."""

    def __init__(self, directory, name="ca"):
        self.directory = Path(directory)
        self.cert, self.key = self.directory / f"{name}.crt", self.directory / f"{name}.key"
        openssl(
            "req",
            "-x509",
            *NEW_KEY,
            "-days",
            1000,
            "-subj",
            f"/CN={name}",
            "-keyout",
            self.key,
            "-out",
            self.cert,
            "-addext",
            "keyUsage=keyCertSign",
        )

    def issue(self, name, node=None, host="IP:127.0.0.1", days=100):
        """Write a certificate for CN=@name. With @days=-1, it has expired."""
        cert, key = self.directory / f"{name}.crt", self.directory / f"{name}.key"
        names = host + (f",URI:pyralog://pyralog/node/{node}" if node else "")
        request = openssl("req", "-new", *NEW_KEY, "-subj", f"/O=test/CN={name}", "-addext", f"subjectAltName={names}", "-keyout", key)
        validity = ["-days", days]
        # OpenSSL 3.4 added these options, and refuses a negative number of days.
        if days < 0 and tuple(map(int, openssl("version").split()[1].split(b".")[:2])) >= (3, 4):
            validity = ["-not_before", "20200101000000Z", "-not_after", "20200102000000Z"]
        openssl("x509", "-req", "-CA", self.cert, "-CAkey", self.key, *validity, "-copy_extensions", "copy", "-out", cert, stdin=request)
        return Identity(self.cert, cert, key)
