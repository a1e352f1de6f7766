# SPDX-License-Identifier: Apache-2.0
"""Install the Helm chart on a real Kubernetes control plane, and run its pods with runc.

etcd, kube-apiserver, kube-controller-manager and helm come from conda-forge. The test itself plays the kubelet: it starts and stops a
container for each pod, runs its probes, and reports the result. Nothing schedules pods, provides load balancers or enforces the network policy.
"""

import base64
import json
import os
import re
import subprocess
import time

from chroot import released, wait_for
from control_plane import ControlPlane
from engine import EngineCase
from shared import ROOT

POD_MONITOR = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": "podmonitors.monitoring.coreos.com"},
    "spec": {
        "group": "monitoring.coreos.com",
        "scope": "Namespaced",
        "names": {"plural": "podmonitors", "kind": "PodMonitor"},
        "versions": [
            {
                "name": "v1",
                "served": True,
                "storage": True,
                "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}},
            }
        ],
    },
}


def host_of(pod):
    return "{}.{}.{}.svc".format(pod["spec"]["hostname"], pod["spec"]["subdomain"], pod["metadata"]["namespace"])


class Chart(EngineCase):
    def setUp(self):
        super().setUp()
        self.chart = released("chart", "pyralog-*-chart.tgz")
        self.running, self.started, self.ready = {}, set(), set()  # The pods by their uid, and the uids that have passed each probe.
        control_plane = ControlPlane(self.addCleanup, self.host, self.directory, self.root / "usr/bin")
        control_plane.start_component("kube-controller-manager", "--controllers=statefulset,serviceaccount")
        self.tool, self.get = control_plane.run, control_plane.get

    def helm(self, *settings):
        options = [f"--set={setting}" for setting in ("image.repository=localhost/pyralog", *settings)]
        self.tool("helm", "lint", "--strict", self.chart, *options)
        return self.tool("helm", "upgrade", "--install", "log", self.chart, *options)

    # -- The kubelet --

    def project(self, pod, volume):
        """Write the files of the projected @volume, with the owner and mode that the kubelet gives them, and return their directory."""
        directory = self.directory / pod["metadata"]["uid"] / volume["name"]
        for source in volume["projected"]["sources"]:
            ((kind, reference),) = source.items()
            data = self.get(kind.lower(), reference["name"])["data"]
            for item in reference.get("items", [{"key": key, "path": key} for key in data]):
                path = directory / item["path"]
                path.parent.mkdir(parents=True, exist_ok=True)
                path.write_bytes(base64.b64decode(data[item["key"]]) if kind == "secret" else data[item["key"]].encode())
                os.chown(path, 0, pod["spec"]["securityContext"]["fsGroup"])
                path.chmod(volume["projected"]["defaultMode"])
        return directory

    def refresh_volumes(self):
        """Write changed secrets to the running pods. A mount of a subpath is never updated."""
        for pod in self.running.values():
            whole = {mount["name"] for mount in pod["spec"]["containers"][0]["volumeMounts"] if "subPathExpr" not in mount}
            for volume in pod["spec"]["volumes"]:
                if "projected" in volume and volume["name"] in whole:
                    self.project(pod, volume)

    def start_pod(self, pod):
        (container,) = pod["spec"]["containers"]
        fields = {f"metadata.labels['{name}']": value for name, value in pod["metadata"]["labels"].items()}
        environment = {item["name"]: item.get("value") or fields[item["valueFrom"]["fieldRef"]["fieldPath"]] for item in container["env"]}
        volumes = {
            volume["name"]: self.project(pod, volume)
            if "projected" in volume
            else self.volume(volume["persistentVolumeClaim"]["claimName"])
            for volume in pod["spec"]["volumes"]
        }

        def expand(text):
            return re.sub(r"\$\((\w+)\)", lambda match: environment[match[1]], text)

        self.assertEqual([container["image"]], self.tags)
        self.assertEqual("{runAsUser}:{runAsGroup}".format(**pod["spec"]["securityContext"]), self.image["User"])
        self.launch(
            host_of(pod),
            [expand(word) for word in container["args"]],
            environment,
            {mount["mountPath"]: volumes[mount["name"]] / expand(mount.get("subPathExpr", "")) for mount in container["volumeMounts"]},
        )

    def passes_probes(self, pod):
        (container,), uid = pod["spec"]["containers"], pod["metadata"]["uid"]
        self.assertIsNone(self.servers[host_of(pod)].process.poll(), self.servers[host_of(pod)].output())
        if (
            uid not in self.started
            and "startupProbe" in container
            and self.execute(host_of(pod), *container["startupProbe"]["exec"]["command"]).returncode
        ):
            return False
        self.started.add(uid)
        probe = container["readinessProbe"]["httpGet"]
        (port,) = (port["containerPort"] for port in container["ports"] if port["name"] == probe["port"])
        url = f"{probe['scheme']}://{self.addresses[host_of(pod)]}:{port}{probe['path']}"
        return subprocess.run([*self.host.enter, "curl", "--noproxy", "*", "-kfsm5", url], capture_output=True, check=False).returncode == 0

    def sync_pods(self):
        """Make the containers match the pods. Return whether all nodes are ready and up to date."""
        pods = {pod["metadata"]["uid"]: pod for pod in self.get("pods")["items"]}
        for uid in self.running.keys() - pods.keys():
            self.assertEqual(self.running.keys() - self.ready, set(), "a node was stopped while another was not ready")
            self.stop(host_of(self.running.pop(uid)))
        for uid in pods.keys() - self.running.keys():
            self.running[uid] = pods[uid]
            self.start_pod(pods[uid])
        for uid, pod in pods.items():
            if uid not in self.ready and self.passes_probes(pod):
                self.ready.add(uid)
                status = {
                    "phase": "Running",
                    "conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": "2020-01-01T00:00:00Z"}],
                }
                self.tool(
                    "kubectl", "patch", "pod", pod["metadata"]["name"], "--subresource=status", "--patch", json.dumps({"status": status})
                )
        group = self.get("statefulset", "log")
        return (
            group["status"].get("observedGeneration") == group["metadata"]["generation"]
            and len(pods) == group["spec"]["replicas"]
            and all(
                uid in self.ready and pod["metadata"]["labels"]["controller-revision-hash"] == group["status"]["updateRevision"]
                for uid, pod in pods.items()
            )
        )

    # -- Tests --

    def test_secure_cluster(self):
        """chart: three secure nodes serve clients inside and outside, and an update waits until the next node is safe to stop"""
        (self.directory / "definition.json").write_text(json.dumps(POD_MONITOR))
        self.tool("kubectl", "apply", "--filename=definition.json")
        self.tool("kubectl", "wait", "--for=condition=established", "--filename=definition.json")
        settings = ["outside.enabled=true", "outside.host=log-%n.shop.example", "monitoring.enabled=true", "monitoring.tokenSecret=scrape"]
        self.tool("sh", "-ec", re.search(r"pyralog cluster init .*\n.*create secret.*", self.helm(*settings))[0])
        wait_for("three ready nodes", self.sync_pods, 120)
        first, files = "log-1.log.shop.svc", self.directory / "pyralog-cluster"
        self.pyralog(first, "topic", "create", "orders", "-p3")
        self.pyralog(first, "produce", "orders", lines="hello\n")

        guide = (ROOT / "docs/guides/kubernetes.md").read_text()
        self.tool("sh", "-ec", re.search(r"pyralog cluster renew\n.*?done", guide, re.S)[0])
        self.refresh_volumes()
        wait_for("the renewed certificate", lambda: "tls_reloaded" in self.servers[first].output())

        self.pyralog(first, "topic", "create", "fragile", "-r1")
        old = set(self.running)
        self.helm(*settings, "settings.log.level=debug")
        wait_for("the first new pod", lambda: self.sync_pods() or old - self.running.keys(), 120)
        for _ in range(5):
            self.assertFalse(self.sync_pods())
            time.sleep(1)
        self.assertEqual(len(old & self.running.keys()), 2)
        self.pyralog(first, "topic", "delete", "fragile")
        wait_for("the end of the update", self.sync_pods, 240)
        self.assertIn("debug", self.pyralog(first, "config", "list"))

        self.check_kafka_client(self.host, [f"log-{number}.log.shop.svc:9092" for number in (1, 2, 3)], files)
        services = [self.get("service", f"log-{number}-outside")["spec"] for number in (1, 2, 3)]
        routes = {
            f"127.0.1.{number}:{service['ports'][0]['port']}": (
                service["selector"]["statefulset.kubernetes.io/pod-name"] + ".log.shop.svc",
                9094,
            )
            for number, service in enumerate(services, 1)
        }
        hosts = self.directory / "outside-hosts"
        hosts.write_text("".join(f"127.0.1.{number} log-{number}.shop.example\n" for number in (1, 2, 3)))
        self.check_kafka_client(self.publish(routes), [f"log-{number}.shop.example:9094" for number in (1, 2, 3)], files, hosts)
        self.check_scrape(first, files)

    def check_scrape(self, node, files):
        """Get the metrics of @node as the PodMonitor says."""
        (endpoint,) = self.get("podmonitor", "log")["spec"]["podMetricsEndpoints"]
        name = endpoint["tlsConfig"]["serverName"]
        self.pyralog(node, "acl", "add", "prometheus", "--operation=describe", "--cluster")
        token = self.pyralog(node, "user", "token", "create", "prometheus", "scrape").split()[0]
        self.assertIn(
            "pyralog_",
            self.tool(
                "curl",
                "-fsS",
                "--cacert",
                files / "ca.crt",
                "--resolve",
                f"{name}:9194:{self.addresses[node]}",
                "--oauth2-bearer",
                token,
                f"{endpoint['scheme']}://{name}:9194/metrics",
            ),
        )

    def test_wrong_values(self):
        """chart: values that would give a broken deployment are refused"""
        for setting in (
            "replicaCount=1",
            "storage.size=20GB",
            "storage.wal.size=4GB",
            "image.pullSecrets={login}",
            "outside.enabled=true,outside.host=one.example",
        ):
            with self.assertRaisesRegex(AssertionError, r"specifications of the schema|must contain %n"):
                self.tool("helm", "template", "log", self.chart, "--set=image.repository=localhost/pyralog", f"--set={setting}")

    def test_wal_volume(self):
        """chart: storage.wal.size adds a claim, and the nodes keep their WAL on it"""
        words = ("helm", "template", "log", self.chart, "--set=image.repository=localhost/pyralog")
        self.assertNotIn("pyralog-wal", self.tool(*words))
        manifest = self.tool(*words, "--set=storage.wal.size=8Gi")
        for text in ("storage.wal.dir=/var/lib/pyralog-wal/", "{name: wal, mountPath: /var/lib/pyralog-wal}", "{storage: 8Gi}"):
            self.assertIn(text, manifest)

    def test_deployment(self):
        """chart: declared topics and users exist when the pod is ready, and an upgrade adds to them"""
        self.tool("kubectl", "create", "secret", "generic", "passwords", "--from-literal=shop.password=a long password")
        settings = [
            "replicas=1",
            "security.enabled=false",
            "deploymentSecret=passwords",
            "deployment.topics[0].name=orders",
            r"deployment.topics[0].configs.retention\.ms=86400000",
            "deployment.users[0].name=shop",
            "deployment.users[0].password_file=shop.password",
        ]
        node = "log-1.log.shop.svc"
        self.helm(*settings)
        wait_for("a ready node", self.sync_pods, 120)
        self.assertEqual(json.loads(self.pyralog(node, "topic", "describe", "orders", "--json"))["retention_ms"], 86400000)
        self.assertIn("shop", self.pyralog(node, "user", "list"))
        self.helm(*settings, "deployment.tables[0].name=customers")
        wait_for("the end of the update", self.sync_pods, 120)
        self.pyralog(node, "kv", "put", "customers", "alice", "1")

    def test_growth(self):
        """chart: one node without logins starts with no further step, and a second one can be added"""
        self.assertIn("has no logins", self.helm("replicas=1", "security.enabled=false"))
        wait_for("one ready node", self.sync_pods, 120)
        first, second = "log-1.log.shop.svc", "log-2.log.shop.svc"
        self.pyralog(first, "topic", "create", "orders")
        self.pyralog(first, "produce", "orders", lines="hello\n")
        self.pyralog(first, "cluster", "add", "--no-wait", "2", f"{second}:9193")
        self.helm("replicas=2", "security.enabled=false")
        wait_for("two ready nodes", self.sync_pods, 120)
        self.check_kafka_client(self.host, [f"{first}:9092", f"{second}:9092"])
