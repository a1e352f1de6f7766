# SPDX-License-Identifier: Apache-2.0
"""A real Kubernetes control plane in a network namespace. Its programs come from conda-forge."""

import json
import shutil
import subprocess
import unittest

from chroot import Server, interop, run

VERSION = "1.34.3"
PACKAGES = ["kubernetes-helm=4.2.0", f"kubernetes-server={VERSION}", f"kubernetes-client={VERSION}", "etcd"]
ADDRESS = "10.0.0.1"
KUBECONFIG = {
    "clusters": [{"name": "test", "cluster": {"server": f"https://{ADDRESS}:6443", "insecure-skip-tls-verify": True}}],
    "users": [{"name": "test", "user": {"token": "secret"}}],
    "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test", "namespace": "shop"}}],
    "current-context": "test",
}


def install_tools(name, packages):
    """Install conda-forge's @packages in the cache as @name, and return the directory of their programs."""
    if not shutil.which("micromamba"):
        raise unittest.SkipTest("micromamba is not installed")

    def install(directory):
        run("micromamba", "create", "-y", "-p", directory / "env", "-c", "conda-forge", *packages)

    return interop.cached(name, install) / "env" / "bin"


class ControlPlane:
    """etcd and the API server, with the restricted namespace `shop`. They run until the test's @cleanup.

    @network must have ADDRESS. Commands run in @directory, and also find the programs in the directory @programs.
    """

    def __init__(self, cleanup, network, directory, programs):
        tools = install_tools(f"kubernetes-{VERSION}-helm-4.2.0", PACKAGES)
        self.cleanup, self.directory = cleanup, directory
        self.kubeconfig = directory / "kubeconfig"
        self.kubeconfig.write_text(json.dumps(KUBECONFIG))
        self.enter = [
            *network.enter,
            "env",
            "-i",
            "-C",
            directory,
            f"PATH={tools}:{programs}:/usr/bin",
            f"KUBECONFIG={self.kubeconfig}",
            f"HOME={directory}",
        ]
        self.start_api_server()
        self.run("kubectl", "create", "namespace", "shop")
        self.run("kubectl", "label", "namespace", "shop", "pod-security.kubernetes.io/enforce=restricted")

    def run(self, *words):
        return run(*self.enter, *words)

    def succeeds(self, *words):
        return subprocess.run([*self.enter, *words], capture_output=True, check=False).returncode == 0

    def get(self, *words):
        return json.loads(self.run("kubectl", "get", *words, "--output=json"))

    def start(self, *words):
        return Server(self.cleanup, ["setpriv", "--pdeathsig=KILL", *self.enter, *words])

    def start_component(self, *words):
        """Start the controller manager or the scheduler."""
        self.start(*words, f"--kubeconfig={self.kubeconfig}", "--leader-elect=false", "--secure-port=0")

    def start_api_server(self):
        self.run("openssl", "genrsa", "-out", "service.key")
        (self.directory / "tokens.csv").write_text("secret,admin,1,system:masters\n")
        self.start("etcd", "--data-dir=etcd", "--unsafe-no-fsync")
        server = self.start(
            "kube-apiserver",
            "--etcd-servers=http://127.0.0.1:2379",
            f"--advertise-address={ADDRESS}",
            "--cert-dir=certificates",
            "--token-auth-file=tokens.csv",
            "--service-account-key-file=service.key",
            "--service-account-signing-key-file=service.key",
            "--service-account-issuer=https://test",
            "--service-cluster-ip-range=10.96.0.0/16",
            "--kubelet-preferred-address-types=InternalIP",
        )
        server.wait_for("the API server", lambda: self.succeeds("kubectl", "get", "--raw=/readyz"))
