# SPDX-License-Identifier: Apache-2.0
# See docs/guides/kubernetes.md.

image:
  # Required. Pyralog is in no public registry, so push the image to your own.
  repository: ""
  # The default is the chart's version.
  tag: ""
  # Such as [{name: registry-login}].
  pullSecrets: []

# The number of nodes. To change it later, follow the guide.
replicas: 3

security:
  # Use TLS and logins. Node N then needs the secret RELEASE-N, with its files from `pyralog cluster init`.
  # If this is false, every client that can connect may read, write and delete all data.
  enabled: true

storage:
  size: 20Gi
  # The default is the cluster's default storage class.
  className: ""
  # A second volume for the WAL, which takes half of the writes off the first; see docs/guides/kubernetes.md.
  wal:
    # Empty: the WAL stays on the first volume.
    size: ""
    className: ""

# A node keeps within its memory limit. Kubernetes reserves that much, unless you request less.
resources:
  requests: {cpu: 500m}
  limits: {memory: 1Gi}

# Configuration keys for every node; see docs/reference/configuration.md. Give sizes and times as strings, such as 7d.
settings:
  # Without a CPU limit, the default would follow the cores of the host.
  storage: {shards: 1}

# Topics, tables, users, ACLs and schemas that exist before a pod is ready; see docs/guides/deployment.md. For example:
#   topics: [{name: orders, partition_count: 3}]
#   users: [{name: shop, password_file: shop.password}]
deployment: {}
# A secret with the files that the deployment names, such as shop.password.
deploymentSecret: ""

# Lets Kafka clients outside Kubernetes connect. A client must be able to choose its node, so each node gets a service.
outside:
  enabled: false
  # The name under which clients reach a node. %n stands for the node's id. The node's certificate must have this name.
  host: ""
  port: 9094
  # LoadBalancer, or ClusterIP behind a gateway of your own.
  serviceType: LoadBalancer
  annotations: {}

monitoring:
  # Create a PodMonitor for the Prometheus Operator.
  enabled: false
  # With security, the secret whose key `token` holds the token of a user who may describe the cluster.
  tokenSecret: ""
  labels: {}

# After a node has restarted, it counts as ready only once `pyralog cluster check` finds that any node is safe to stop. Rolling updates
# and evictions wait for that. Turn it off if a topic can spare no replica, as with fewer than three or a write quorum of all,
# because such a cluster never passes the check.
waitUntilSafe: true

# Never run two nodes on one machine.
spreadOverMachines: true
nodeSelector: {}
tolerations: []

networkPolicy:
  enabled: true
  # Who may connect to the ports for clients and HTTP. By default, all pods of the same namespace. Add your Prometheus here.
  from:
    - podSelector: {}
