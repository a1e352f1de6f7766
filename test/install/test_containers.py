# SPDX-License-Identifier: Apache-2.0
"""Test the Dockerfile, the compose file and the Kubernetes manifest without a container engine.

The last stage of the Dockerfile is executed in a clean Debian 12 chroot, with the package that
tools/package.sh has built. Each container is then a process in that chroot, with its own network
namespace, and with the command, user, environment and volumes that the files give it. A hosts file
stands in for DNS.
"""
import json
import os
import re
import shutil
import subprocess
import sys

import yaml
from chroot import Chroot, Network, Server, package, run
from shared import ROOT, Case

PACKAGING = ROOT / "packaging"


def build_image(chroot):
    """Execute the last stage of the Dockerfile, and return its other instructions as a dict."""
    text = re.sub(r"^#.*\n|\\\n", "", (PACKAGING / "Dockerfile").read_text(), flags=re.M)
    image = {}
    for instruction, argument in re.findall(r"^(\w+) (.*)", text[text.rindex("FROM "):], re.M):
        if instruction == "COPY":
            stage, source, target = argument.split()
            (path,) = ROOT.glob(source.removeprefix("/src/"))
            assert (stage, path) == ("--from=build", package("pyralog"))
            shutil.copy(path, f"{chroot.root}{target}")
        elif instruction == "RUN":
            chroot.shell(argument)
        else:
            image[instruction] = argument
    assert set(image) == {"FROM", "USER", "WORKDIR", "VOLUME", "EXPOSE", "ENTRYPOINT", "CMD"}, "the test ignores one"
    return image


def pod_of(container, ordinal, volumes):
    """Return the arguments, the environment and the mounts of a pod, as the kubelet computes them."""
    fields = {"metadata.labels['apps.kubernetes.io/pod-index']": str(ordinal)}
    environment = {}

    def expand(text):
        return re.sub(r"\$\((\w+)\)", lambda match: environment[match[1]], text)

    for item in container["env"]:
        environment[item["name"]] = fields[item["valueFrom"]["fieldRef"]["fieldPath"]] if "valueFrom" in item else expand(item["value"])
    mounts = {mount["mountPath"]: volumes[mount["name"]] for mount in container["volumeMounts"] if mount["name"] in volumes}
    return {"arguments": [expand(word) for word in container.get("args") or container["command"]], "environment": environment, "mounts": mounts}


def mount_secret(secrets, source, group):
    """Give the files of a secret the owner and mode that the kubelet gives them, and return their directory."""
    directory = secrets[source["secretName"]]
    directory.chmod(0o755)
    for path in directory.iterdir():
        os.chown(path, 0, group)
        path.chmod(source["defaultMode"] | 0o440)
    return directory


class Containers(Case):
    chroot = image = None  # The first test builds them.

    def setUp(self):
        super().setUp()
        if not self.chroot:
            chroot = Chroot(self.addClassCleanup)
            type(self).image, type(self).chroot = build_image(chroot), chroot
        self.host = Network(self.addCleanup)
        self.host.ip("link add name br0 type bridge", "address add 10.0.0.1/24 dev br0", "link set br0 up")
        self.hosts, self.addresses, self.servers, self.options = self.directory / "hosts", {}, {}, {}
        self.hosts.touch(0o644)
        self.launch_count = 0

    def volume(self, name):
        """Return the directory of the volume @name, which belongs to the image's user."""
        volume = self.directory / name
        (volume / "lost+found").mkdir(parents=True, exist_ok=True)
        os.chown(volume, *map(int, self.image["USER"].split(":")))
        return volume

    def launch(self, name, arguments=None, environment=None, mounts=None):
        """Start the container @name at a new IP address. Its name resolves only from now on."""
        self.launch_count += 1
        network, number = Network(self.addCleanup), 1 + self.launch_count
        self.host.ip(f"link add name veth{number} type veth peer name eth0 netns {network.holder.pid}",
                     f"link set veth{number} master br0 up")
        network.ip(f"address add 10.0.0.{number}/24 dev eth0", "link set eth0 up")
        self.addresses[name] = f"10.0.0.{number}"
        self.hosts.write_text("".join(f"{address} {host}\n" for host, address in self.addresses.items()))
        for target in mounts or {}:
            os.makedirs(f"{self.chroot.root}{target}", exist_ok=True)
        self.options[name] = {"network": network, "user": self.image["USER"], "environment": environment,
                              "directory": self.image["WORKDIR"],
                              "mounts": {self.image["VOLUME"]: self.volume(name), "/etc/hosts": self.hosts, **(mounts or {})}}
        words = json.loads(self.image["ENTRYPOINT"]) + (arguments or json.loads(self.image["CMD"]))
        self.servers[name] = Server(self.addCleanup, self.chroot.command(words, **self.options[name]))

    def execute(self, name, script):
        return self.chroot.shell(script, **self.options[name])

    def wait_ready(self, path="/ready", port=9194, scheme="https"):
        for name, server in self.servers.items():
            probe = [*self.host.enter, "curl", "--noproxy", "*", "-kfsm5", f"{scheme}://{self.addresses[name]}:{port}{path}"]
            server.wait_for(name, lambda: subprocess.run(probe, capture_output=True, check=False).returncode == 0)

    def check_cluster(self, containers, **probe):
        """Form a cluster, and replace each container in turn."""
        for name, container in containers.items():
            self.launch(name, **container)
        self.wait_ready(**probe)
        first, *_, last = containers
        self.execute(first, "pyralog topic create orders -p 3 -r 3; echo hello | pyralog produce orders")
        for name, container in containers.items():
            self.execute(first, "timeout 120 sh -c 'until pyralog cluster check; do sleep 0.2; done'")
            self.servers[name].stop()
            self.launch(name, **container)
            self.wait_ready(**probe)
        self.assertIn("hello\n", self.execute(last, "pyralog consume orders"))
        self.assertIn("requires a login", self.execute(first, "! env -u PYRALOG_PROFILE pyralog topic list --tls-ca=/cluster/node1/ca.crt"))

    def check_kafka_client(self, network, hosts, files, brokers):
        """Check that kcat, in @network and with the hosts file @hosts, is told of @brokers and reads from all of them."""
        kcat = [*network.enter, "unshare", "--mount", "sh", "-ec", 'mount --bind "$0" /etc/hosts; exec timeout 120 kcat "$@"', hosts,
                "-q", "-m60", "-F", files / "kcat.conf", "-Xlog_level=0", f"-Xssl.ca.location={files}/ca.crt",
                "-Xssl.endpoint.identification.algorithm=https", "-b", brokers[0]]
        next(iter(self.servers.values())).wait_for(brokers, lambda: brokers == sorted(
            broker["name"] for broker in json.loads(run(*kcat, "-LJ").splitlines()[-1])["brokers"]))
        self.assertIn("hello\n", run(*kcat, "-Cet", "orders"))

    def publish(self, routes):
        """Return a network that reaches the containers only through @routes, which is {address: (container, port)}."""
        outside = Network(self.addCleanup)
        for address, (name, port) in routes.items():
            relay = subprocess.Popen([*outside.enter, sys.executable, ROOT / "test/install/relay.py", address, str(self.host.holder.pid),
                                      f"{self.addresses[name]}:{port}"], stdout=subprocess.PIPE)
            self.addCleanup(relay.communicate)
            self.addCleanup(relay.kill)
            self.assertTrue(relay.stdout.readline())
        return outside

    def test_build_stage(self):
        """containers: the build stage runs only tools/package.sh, and gets every file that the repository has"""
        text = re.sub(r"^#.*\n", "", (PACKAGING / "Dockerfile").read_text(), flags=re.M)
        self.assertEqual(text[:text.rindex("FROM ")].strip().splitlines(),
                         ["FROM debian:12-slim AS build", "COPY . /src", "RUN apt-get update && /src/tools/package.sh"])
        self.assertTrue(os.access(ROOT / "tools" / "package.sh", os.X_OK))
        ignored = (PACKAGING / "Dockerfile.dockerignore").read_text().split()
        self.assertEqual(run("git", "-C", ROOT, "ls-files", "--", *ignored), "")

    def test_image(self):
        """containers: the image runs a single node by default"""
        self.launch("single")
        self.execute("single", "timeout 120 sh -c 'until pyralog topic create orders; do sleep 0.2; done'")
        self.servers["single"].stop()

    def test_compose(self):
        """containers: the compose file forms a cluster that serves both the host and other containers"""
        compose = yaml.safe_load((PACKAGING / "compose.yaml").read_text())
        services = compose["services"]
        for service in services.values():
            self.assertTrue((PACKAGING / service["build"]["context"] / service["build"]["dockerfile"]).exists())
            self.assertNotIn("user", service)
            self.assertTrue(all(port.startswith("127.0.0.1:") for port in service.get("ports", [])))
            self.assertLessEqual({volume["source"] for volume in service["volumes"]}, set(compose["volumes"]))
            service["mounts"] = {volume["target"]: self.volume(volume["source"]) / volume.get("volume", {}).get("subpath", "")
                                 for volume in service["volumes"]}
            self.assertIn(self.image["VOLUME"], service["mounts"])
        init = services.pop("init")
        for _ in range(2):  # Compose runs it at every start.
            run(*self.chroot.command(init["entrypoint"] + init["command"], user=self.image["USER"],
                                     directory=self.image["WORKDIR"], mounts=init["mounts"]))
        for name, service in services.items():
            keys = [path for mount in service["mounts"].values() for path in mount.rglob("*.key")]
            self.assertEqual(keys, [self.volume("cluster") / name / "node.key"])
            self.assertNotIn("entrypoint", service)
            self.assertEqual(service["depends_on"], {"init": {"condition": "service_completed_successfully"}})
        self.check_cluster({name: {"arguments": service["command"], "environment": service["environment"], "mounts": service["mounts"]}
                            for name, service in services.items()})
        files = init["mounts"][self.image["VOLUME"]]
        self.check_kafka_client(self.host, self.hosts, files, [f"{name}:9092" for name in services])
        routes = {address: (name, port) for name, service in services.items() for address, port in [service["ports"][0].rsplit(":", 1)]}
        self.check_kafka_client(self.publish(routes), "/etc/hosts", files, list(routes))

    def create_secrets(self):
        """Run the guide's commands for the secrets. Return the directory that they write, and {secret: its directory}."""
        script = re.search(r"pyralog cluster init .*\n.*\.svc\n.*kubectl create secret.*", (ROOT / "docs/guides/install.md").read_text())[0]
        home = self.volume("operator")
        output = self.chroot.shell(f'kubectl() {{ echo "$@"; }}; {script}', directory="/mnt", mounts={"/mnt": home})
        return home / "pyralog-cluster", {name: home / path for name, path in re.findall(r"secret generic (\S+) --from-file=(\S+)", output)}

    def test_kubernetes(self):
        """containers: the StatefulSet forms a cluster, survives new pod addresses, and serves clients inside and outside"""
        objects = {item["kind"]: item for item in yaml.safe_load_all((PACKAGING / "kubernetes.yaml").read_text())}
        service, spec = objects["Service"], objects["StatefulSet"]["spec"]
        pod, labels = spec["template"]["spec"], spec["template"]["metadata"]["labels"]
        (container,) = pod["containers"]
        self.assertEqual([labels] * 4, [service["spec"]["selector"], spec["selector"]["matchLabels"],
                                        objects["PodDisruptionBudget"]["spec"]["selector"]["matchLabels"],
                                        objects["NetworkPolicy"]["spec"]["podSelector"]["matchLabels"]])
        self.assertEqual(spec["serviceName"], service["metadata"]["name"])
        self.assertNotIn("command", container)
        self.assertEqual("{runAsUser}:{runAsGroup}".format(**pod["securityContext"]), self.image["USER"])
        paths = {mount["name"]: mount["mountPath"] for mount in container["volumeMounts"]}
        self.assertEqual([paths.pop(claim["metadata"]["name"]) for claim in spec["volumeClaimTemplates"]], [self.image["VOLUME"]])
        files, secrets = self.create_secrets()
        volumes = {volume["name"]: mount_secret(secrets, volume["secret"], pod["securityContext"]["fsGroup"])
                   for volume in pod["volumes"] if "secret" in volume}
        self.assertEqual(list(paths), [volume["name"] for volume in pod["volumes"] if "emptyDir" in volume])
        ports = {port["name"]: port["containerPort"] for port in container["ports"]}
        self.assertEqual(ports, {port["name"]: port["port"] for port in service["spec"]["ports"]} | {"outside": 9094})
        pods = {}
        for ordinal in range(spec["ordinals"]["start"], spec["ordinals"]["start"] + spec["replicas"]):
            name = f"{objects['StatefulSet']['metadata']['name']}-{ordinal}"
            volumes |= {empty: self.volume(f"{empty}{ordinal}") for empty in paths}
            init = pod_of(*pod["initContainers"], ordinal, volumes)
            for target in init["mounts"]:
                os.makedirs(f"{self.chroot.root}{target}", exist_ok=True)
            for _ in range(2):  # The kubelet may repeat it.
                run(*self.chroot.command(init["arguments"], user=self.image["USER"], mounts=init["mounts"]))
            pods[f"{name}.{spec['serviceName']}.shop.svc"] = own = pod_of(container, ordinal, volumes)
            self.assertEqual([path.read_text() for mount in own["mounts"].values() for path in mount.rglob("*.key")],
                             [(files / f"node{ordinal}" / "node.key").read_text()])
        probe = container["readinessProbe"]["httpGet"]
        self.check_cluster(pods, path=probe["path"], port=ports[probe["port"]], scheme=probe["scheme"].lower())
        self.check_kafka_client(self.host, self.hosts, files, [f"{name}:{ports['kafka']}" for name in pods])

        *balancers, policy = (item["spec"] for item in yaml.safe_load_all((PACKAGING / "kubernetes-outside.yaml").read_text()))
        self.assertEqual(policy, {"podSelector": {"matchLabels": labels}, "ingress": [{"ports": [{"port": ports["outside"]}]}]})
        routes = {f"127.0.1.{number}:{port['port']}": (balancer["selector"]["statefulset.kubernetes.io/pod-name"] + ".pyralog.shop.svc",
                                                       ports[port["targetPort"]])
                  for number, balancer in enumerate(balancers, 1) for port in balancer["ports"]}
        hosts = self.directory / "outside-hosts"
        hosts.write_text("".join(f"127.0.1.{number} pyralog-{number}.shop.example\n" for number in (1, 2, 3)))
        self.check_kafka_client(self.publish(routes), hosts, files, [f"pyralog-{number}.shop.example:9094" for number in (1, 2, 3)])
