# SPDX-License-Identifier: Apache-2.0
#
# Three nodes with TLS and authentication, for Kubernetes 1.31 or later. Set `image` to the image that
# you built from packaging/Dockerfile and pushed to your own registry, and create the secrets pyralog-1
# to pyralog-3 with `pyralog cluster init`. See docs/guides/install.md.
apiVersion: v1
kind: Service
metadata:
  name: pyralog
spec:
  clusterIP: None
  # A node is ready only after it has reached the others, so their names must resolve before that.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: pyralog}
  ports:
    - {name: kafka, port: 9092}
    - {name: native, port: 9192}
    - {name: peer, port: 9193}
    - {name: http, port: 9194}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: pyralog
spec:
  serviceName: pyralog
  replicas: 3
  # The ordinal is the node id, and node ids start at 1.
  ordinals: {start: 1}
  # All nodes must be up for the first start.
  podManagementPolicy: Parallel
  # A ready node may still be catching up. Run `pyralog cluster check` before you delete each pod.
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {app.kubernetes.io/name: pyralog}
  template:
    metadata:
      labels: {app.kubernetes.io/name: pyralog}
    spec:
      automountServiceAccountToken: false
      # The variables of a service named pyralog-log, for example, would be read as configuration keys.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 900
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app.kubernetes.io/name: pyralog}
      # All pods have the same template. This container picks the pod's secret, so that the node sees no other.
      initContainers:
        - name: secret
          image: &image localhost/pyralog
          command: [sh, -ec, "install -D -m 400 -t /cluster/node$(NODE) /secrets/node$(NODE)/*"]
          env:
            - &node
              name: NODE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
          securityContext: &restricted
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: own, mountPath: /cluster}
            - {name: node1, mountPath: /secrets/node1, readOnly: true}
            - {name: node2, mountPath: /secrets/node2, readOnly: true}
            - {name: node3, mountPath: /secrets/node3, readOnly: true}
      containers:
        - name: pyralog
          image: *image
          args: [serve, "--config=/cluster/node$(NODE)/node.json"]
          env:
            - *node
            - {name: PYRALOG_PROFILE, value: "/cluster/node$(NODE)/profile.json"}
            # For clients outside Kubernetes; see kubernetes-outside.yaml. Use your own domain.
            - name: PYRALOG_NETWORK_KAFKA_LISTENERS
              value: '[{"name": "outside", "address": "0.0.0.0:9094", "advertised_address": "pyralog-$(NODE).shop.example:9094"}]'
            # Without a CPU limit, the default follows the cores of the host.
            - {name: PYRALOG_STORAGE_SHARDS, value: "1"}
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: outside, containerPort: 9094}
            - {name: native, containerPort: 9192}
            - {name: peer, containerPort: 9193}
            - {name: http, containerPort: 9194}
          # There is no liveness probe: /health also fails under overload, which a restart makes worse.
          readinessProbe:
            httpGet: {path: /ready, port: http, scheme: HTTPS}
            periodSeconds: 5
          resources:
            requests: {cpu: "1", memory: 2Gi}
            limits: {memory: 2Gi}
          securityContext: *restricted
          volumeMounts:
            - {name: data, mountPath: /var/lib/pyralog}
            - {name: own, mountPath: /cluster, readOnly: true}
      # A node refuses a key or a password that other users can read. The mode is 0440.
      volumes:
        - {name: node1, secret: {secretName: pyralog-1, defaultMode: 288}}
        - {name: node2, secret: {secretName: pyralog-2, defaultMode: 288}}
        - {name: node3, secret: {secretName: pyralog-3, defaultMode: 288}}
        - {name: own, emptyDir: {medium: Memory}}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: pyralog
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: pyralog}
---
# Only the nodes, and pods of this namespace with the label pyralog-client=true, may connect.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: pyralog
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: pyralog}
  ingress:
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: pyralog}
    - from:
        - podSelector:
            matchLabels: {pyralog-client: "true"}
      ports: [{port: 9092}, {port: 9192}, {port: 9194}]
