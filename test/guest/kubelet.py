# SPDX-License-Identifier: Apache-2.0
"""A Kubernetes cluster whose only machine is a guest, with a real kubelet and containerd.

The control plane and CoreDNS run on the host, where they need no emulation. They share a network namespace with the
guest's network card, and nothing else can be reached from there.
"""

import json

from chroot import Network, run
from control_plane import ADDRESS, VERSION, ControlPlane, install_tools

GUEST_ADDRESS = "10.0.0.2"
POD_SUBNET = "10.1.0.0/24"
PAUSE_IMAGE = "localhost/pause:1"
COREFILE = """cluster.local {
    kubernetes cluster.local {
        kubeconfig kubeconfig test
        ttl 30
    }
    cache 30
}
. {
    template ANY ANY {
        rcode NXDOMAIN
    }
}
"""
CONTAINERD = f"""version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{PAUSE_IMAGE}"
cni.bin_dir = "/usr/lib/cni"
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
options.SystemdCgroup = true
"""
CNI = {
    "cniVersion": "1.0.0",
    "name": "pods",
    "plugins": [{"type": "bridge", "isDefaultGateway": True, "ipam": {"type": "host-local", "subnet": POD_SUBNET}}],
}
KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "cgroupDriver": "systemd",
    "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
    "authorization": {"mode": "AlwaysAllow"},
    "clusterDNS": [ADDRESS],
    "clusterDomain": "cluster.local",
}


def build_pause_image(directory):
    """Return an image for the process that holds a pod's namespaces. Kubernetes' own is only in its registry."""
    directory.mkdir()
    (directory / "pause.c").write_text("#include <unistd.h>\nint main(void) { return pause(); }\n")
    (directory / "Dockerfile").write_text('FROM scratch\nCOPY pause /\nENTRYPOINT ["/pause"]\n')
    run("cc", "-static", "-o", "pause", "pause.c", cwd=directory)
    buildah = ["buildah", "--storage-driver=vfs", f"--root={directory}/root", f"--runroot={directory}/run"]
    run(*buildah, "build", "--isolation=chroot", f"--tag={PAUSE_IMAGE}", directory)
    run(*buildah, "push", PAUSE_IMAGE, f"docker-archive:{directory}/pause.tar:{PAUSE_IMAGE}")
    return directory / "pause.tar"


def add_volume(guest, control_plane, name):
    """Offer a new ext4 file system that belongs to root, as a cloud's storage class would."""
    path = f"/mnt/{name}"
    guest.run(f"truncate -s 20G {path}.img; mkfs.ext4 -q {path}.img; mount --mkdir {path}.img {path}")
    machine = {"key": "kubernetes.io/hostname", "operator": "In", "values": ["guest"]}
    (control_plane.directory / "volume.json").write_text(
        json.dumps(
            {
                "apiVersion": "v1",
                "kind": "PersistentVolume",
                "metadata": {"name": name},
                "spec": {
                    "capacity": {"storage": "20Gi"},
                    "accessModes": ["ReadWriteOnce"],
                    "local": {"path": path},
                    "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [machine]}]}},
                },
            }
        )
    )
    control_plane.run("kubectl", "create", "--filename=volume.json")


def start_cluster(cleanup, guest, programs):
    """Boot @guest as a machine of a new cluster, and return the ControlPlane, which finds @programs."""
    tools = install_tools(f"kubelet-{VERSION}-coredns-1.8.4", [f"kubernetes-node={VERSION}", "coredns=1.8.4"])
    network = Network(cleanup)
    network.ip(
        "tuntap add tap0 mode tap", f"address add {ADDRESS}/24 dev tap0", "link set tap0 up", f"route add {POD_SUBNET} via {GUEST_ADDRESS}"
    )
    control_plane = ControlPlane(cleanup, network, guest.directory, programs)
    control_plane.start_component("kube-controller-manager", "--node-monitor-grace-period=15m")
    control_plane.start_component("kube-scheduler")
    (guest.directory / "Corefile").write_text(COREFILE)
    control_plane.start(tools / "coredns")

    (guest.share / "config.toml").write_text(CONTAINERD)
    (guest.share / "pods.conflist").write_text(json.dumps(CNI))
    (guest.share / "kubelet.json").write_text(json.dumps(KUBELET))
    guest.boot(cores=2, memory_mib=4096, network=network)
    guest.run(f"""
        ip address add {GUEST_ADDRESS}/24 dev eth0
        ip link set eth0 up
        install -D -t /etc/containerd /share/config.toml
        install -D -t /etc/cni/net.d /share/pods.conflist
        install -t /usr/local/bin {guest.copy(tools / "kubelet")}
        systemctl start containerd
        ctr --namespace=k8s.io images import {guest.copy(build_pause_image(guest.directory / "pause"))}
        systemd-run --unit=kubelet kubelet --config=/share/kubelet.json --node-ip={GUEST_ADDRESS} \\
            --kubeconfig={guest.copy(control_plane.kubeconfig)}""")
    return control_plane
