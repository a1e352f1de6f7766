# SPDX-License-Identifier: Apache-2.0
apiVersion: v2
name: pyralog
description: A replicated log that speaks Kafka's protocol
version: 0.5.0
appVersion: 0.5.0
# For StatefulSets whose ordinals start at 1.
kubeVersion: ">=1.31.0-0"
