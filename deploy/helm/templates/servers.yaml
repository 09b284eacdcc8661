{{- $component := list . "server" }}
{{- $name := print .Release.Name "-server" }}
{{- $servers := .Values.servers }}
{{- $count := int $servers.count }}

{{- /* Kubernetes would accept the StatefulSet, and then fail to create its pods. */}}
{{- if gt (len $name) 52 }}
  {{- fail "the release's name may have at most 45 characters" }}
{{- end }}
{{- if lt $count (int $servers.copies) }}
  {{- fail "servers.count must be at least servers.copies" }}
{{- end }}
{{- /* Helm would remove servers without moving their data. */}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
  {{- if ne $count (int .spec.replicas) }}
    {{- fail (printf "servers.count is %d, but there are %d servers. Correct it, or first run `deploy/scale %d %s`" $count (int .spec.replicas) $count $name) }}
  {{- end }}
{{- end -}}

apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}s
  labels: {{- include "mosaik.labels" $component | nindent 4 }}
spec:
  clusterIP: None
  # Servers become ready only after they have found each other by this name.
  publishNotReadyAddresses: true
  selector: {{- include "mosaik.labels" $component | nindent 4 }}
  ports:
    - { name: mosaik, port: 4433, protocol: UDP }
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels: {{- include "mosaik.labels" $component | nindent 4 }}
  {{- with $servers.accountAnnotations }}
  annotations: {{ toJson . }}
  {{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "mosaik.labels" $component | nindent 4 }}
spec:
  serviceName: {{ $name }}s
  replicas: {{ $count }}
  # At the first start, no server is ready before the others run.
  podManagementPolicy: Parallel
  # A restarted server is ready only once all servers are complete, so the update then stops the next one safely.
  updateStrategy: { type: RollingUpdate }
  selector:
    matchLabels: {{- include "mosaik.labels" $component | nindent 6 }}
  template:
    metadata:
      labels: {{- include "mosaik.labels" $component | nindent 8 }}
    spec:
      serviceAccountName: {{ $name }}
      {{- include "mosaik.pod" $component | nindent 6 }}
      containers:
        - name: server
          {{- include "mosaik.container" . | nindent 10 }}
          args:
            - server
            {{- include "mosaik.args" . | nindent 12 }}
            {{- range $servers.args }}
            - {{ quote . }}
            {{- end }}
          env:
            {{- include "mosaik.env" . | nindent 12 }}
            - { name: MOSAIK_ROLE, value: "server:{{ $servers.copies }}" }
            - { name: MOSAIK_DATA_DIR, value: /data/node }
            # Puts an object's copies into different zones, if Kubernetes gives a pod its node's zone.
            - name: MOSAIK_LOCATION
              valueFrom:
                fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" }
          # The backups' public key and location. The location also keeps empty servers from forming a new cluster.
          envFrom:
            - secretRef: { name: {{ quote $servers.backupSecret }} }
          ports:
            {{- include "mosaik.ports" . | nindent 12 }}
          resources: {{ toJson $servers.resources }}
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: credentials, mountPath: /credentials, readOnly: true }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - name: credentials
          secret: { secretName: {{ quote $servers.credentialsSecret }} }
        - name: tmp
          emptyDir: {}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $servers.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: { storage: {{ $servers.storage }} }
---
{{ include "mosaik.budget" $component }}
