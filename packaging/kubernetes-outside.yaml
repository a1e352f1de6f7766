# SPDX-License-Identifier: Apache-2.0
#
# Lets Kafka clients outside Kubernetes reach the cluster of kubernetes.yaml. A client must be able to
# choose its node, so each pod has a load balancer of its own. See docs/guides/install.md.
apiVersion: v1
kind: Service
metadata:
  name: pyralog-1-outside
spec:
  type: LoadBalancer
  # Keep the client's address, which ACLs and the limits on failed logins use.
  externalTrafficPolicy: Local
  selector: {statefulset.kubernetes.io/pod-name: pyralog-1}
  ports: [{port: 9094, targetPort: outside}]
---
apiVersion: v1
kind: Service
metadata:
  name: pyralog-2-outside
spec:
  type: LoadBalancer
  # Keep the client's address, which ACLs and the limits on failed logins use.
  externalTrafficPolicy: Local
  selector: {statefulset.kubernetes.io/pod-name: pyralog-2}
  ports: [{port: 9094, targetPort: outside}]
---
apiVersion: v1
kind: Service
metadata:
  name: pyralog-3-outside
spec:
  type: LoadBalancer
  # Keep the client's address, which ACLs and the limits on failed logins use.
  externalTrafficPolicy: Local
  selector: {statefulset.kubernetes.io/pod-name: pyralog-3}
  ports: [{port: 9094, targetPort: outside}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: pyralog-outside
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: pyralog}
  ingress:
    - ports: [{port: 9094}]
