# SPDX-License-Identifier: Apache-2.0
{{- $host := include "pyralog.host" . }}
{{- $own := replace "%n" "$(NODE)" $host }}
{{- $secure := .Values.security.enabled }}
{{- $wal := .Values.storage.wal | default dict }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "pyralog.labels" . | nindent 4 }}
spec:
  serviceName: {{ .Release.Name }}
  replicas: {{ .Values.replicas }}
  # The ordinal is the node id, and node ids start at 1.
  ordinals: {start: 1}
  # All nodes must be up for the first start. An update still replaces one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy: {type: RollingUpdate}
  selector:
    matchLabels: {{- include "pyralog.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "pyralog.labels" . | nindent 8 }}
      {{- if .Values.deployment }}
      # A node reads its deployment when it starts, so a change must replace the pods.
      annotations: {checksum/deployment: {{ toJson .Values.deployment | sha256sum | quote }}}
      {{- end }}
    spec:
      automountServiceAccountToken: false
      # The variables of a service named pyralog-log, for example, would be read as configuration keys.
      enableServiceLinks: false
      terminationGracePeriodSeconds: 900
      imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      {{- if .Values.spreadOverMachines }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "pyralog.selector" . | nindent 18 }}
      {{- end }}
      containers:
        - name: pyralog
          image: "{{ required "set image.repository to where you have pushed the image" .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          args:
            - serve
            - --config=/etc/pyralog/node.json
            {{- if $secure }}
            - --set=tls.cert_file=/etc/pyralog-certificates/node$(NODE).crt
            {{- else }}
            - --set=node.node_id=$(NODE)
            - --set=node.cluster_nodes={{ include "pyralog.forEachNode" (dict "root" . "pattern" (printf "%%n=%s:9193" $host) "separator" ",") }}
            - --set=network.peer_address=0.0.0.0:9193
            - --set=network.advertised_address={{ $own }}:9192
            - --set=network.kafka_advertised_address={{ $own }}:9092
            {{- end }}
            {{- if .Values.outside.enabled }}
            {{- $outside := required "set outside.host, such as kafka-%n.example.com" .Values.outside.host | replace "%n" "$(NODE)" }}
            {{- if and (gt (int .Values.replicas) 1) (not (contains "%n" .Values.outside.host)) }}
            {{- fail "outside.host must contain %n, because each node needs its own name" }}
            {{- end }}
            {{- $listener := dict "name" "outside" "address" "0.0.0.0:9094" "advertised_address" (printf "%s:%d" $outside (int .Values.outside.port)) }}
            - {{ printf "--set=network.kafka_listeners=%s" (toJson (list $listener)) | quote }}
            {{- end }}
            {{- if .Values.deployment }}
            - --set=node.deployment_file=/etc/pyralog-deployment/deployment.json
            {{- end }}
            {{- if $wal.size }}
            - --set=storage.wal.dir=/var/lib/pyralog-wal/wal
            {{- end }}
            {{- include "pyralog.settings" (dict "prefix" "" "section" .Values.settings) | trim | nindent 12 }}
          env:
            - name: NODE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
            {{- if $secure }}
            - {name: PYRALOG_PROFILE, value: /etc/pyralog/profile.json}
            {{- end }}
          ports:
            - {name: kafka, containerPort: 9092}
            - {name: outside, containerPort: 9094}
            - {name: native, containerPort: 9192}
            - {name: peer, containerPort: 9193}
            - {name: http, containerPort: 9194}
          {{- if and .Values.waitUntilSafe (ge (int .Values.replicas) 3) }}
          # Catching up can take hours, and a restart would not help, so this probe never gives up.
          startupProbe:
            exec: {command: [pyralog, cluster, check, --timeout=10s]}
            periodSeconds: 5
            timeoutSeconds: 30
            failureThreshold: 100000000
          {{- end }}
          # There is no liveness probe: /health also fails under overload, which a restart makes worse.
          readinessProbe:
            httpGet: {path: /ready, port: http, scheme: {{ ternary "HTTPS" "HTTP" $secure }}}
            periodSeconds: 5
            timeoutSeconds: 5
          resources: {{ toJson .Values.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/pyralog}
            {{- if $wal.size }}
            - {name: wal, mountPath: /var/lib/pyralog-wal}
            {{- end }}
            {{- if .Values.deployment }}
            - {name: deployment, mountPath: /etc/pyralog-deployment, readOnly: true}
            {{- end }}
            {{- if $secure }}
            # All pods have the same volumes, but a node sees only its own files.
            - {name: secrets, mountPath: /etc/pyralog, subPathExpr: node$(NODE), readOnly: true}
            # Kubernetes never updates a subpath, so the certificates, which are public, have their own volume.
            - {name: certificates, mountPath: /etc/pyralog-certificates, readOnly: true}
            {{- end }}
      volumes:
      {{- if .Values.deployment }}
        - name: deployment
          projected:
            defaultMode: 0440
            sources:
              - configMap: {name: {{ .Release.Name }}-deployment}
              {{- with .Values.deploymentSecret }}
              - secret: {name: {{ . }}}
              {{- end }}
      {{- end }}
      {{- if $secure }}
        - name: certificates
          projected:
            sources:
              {{- range $id := splitList " " (include "pyralog.ids" .) }}
              - secret:
                  name: {{ $.Release.Name }}-{{ $id }}
                  items:
                    - {key: node.crt, path: node{{ $id }}.crt}
              {{- end }}
        - name: secrets
          projected:
            # A node refuses a key or a password that other users can read.
            defaultMode: 0440
            sources:
              {{- range $id := splitList " " (include "pyralog.ids" .) }}
              - secret:
                  name: {{ $.Release.Name }}-{{ $id }}
                  items:
                    {{- range list "node.json" "node.key" "ca.crt" "admin.password" "profile.json" }}
                    - {key: {{ . }}, path: node{{ $id }}/{{ . }}}
                    {{- end }}
              {{- end }}
      {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
    {{- if $wal.size }}
    - metadata:
        name: wal
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $wal.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests: {storage: {{ $wal.size }}}
    {{- end }}
