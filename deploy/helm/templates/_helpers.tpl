{{/* The labels that select a component's pods. Takes the root context and the component. */}}
{{- define "mosaik.labels" -}}
app.kubernetes.io/name: mosaik
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{/* What the pods of both components share. Takes the same arguments. */}}
{{- define "mosaik.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
# A server's hand-over takes up to 20 s, and a gateway's requests up to 35 s.
terminationGracePeriodSeconds: 60
securityContext:
  runAsNonRoot: true
  fsGroup: 65532
  # Otherwise each start would open a server's private data directory to the group.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
topologySpreadConstraints:
  - maxSkew: 1
    topologyKey: topology.kubernetes.io/zone
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels: {{- include "mosaik.labels" . | nindent 8 }}
# As a second constraint, this would have no effect on nodes without a zone.
affinity:
  podAntiAffinity:
    preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 100
        podAffinityTerm:
          topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels: {{- include "mosaik.labels" . | nindent 14 }}
{{- $values := (first .).Values }}
{{- with $values.imagePullSecrets }}
imagePullSecrets: {{ toJson . }}
{{- end }}
{{- $own := get $values (print (last .) "s") }}
{{- with $own.nodeSelector }}
nodeSelector: {{ toJson . }}
{{- end }}
{{- with $own.tolerations }}
tolerations: {{ toJson . }}
{{- end }}
{{- end }}

{{/* What their containers share. */}}
{{- define "mosaik.container" -}}
image: {{ .Values.image | quote }}
imagePullPolicy: IfNotPresent
# Opening a large store takes time.
startupProbe:
  httpGet: { path: /livez, port: health }
  periodSeconds: 2
  failureThreshold: 300
livenessProbe:
  httpGet: { path: /livez, port: health }
  timeoutSeconds: 5
  failureThreshold: 6
readinessProbe:
  httpGet: { path: /readyz, port: health }
  periodSeconds: 2
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{- define "mosaik.args" -}}
- {{ print "--network=" .Values.network | quote }}
- --node-name=$(POD)
- "--health={{ .Values.listen }}:8080"
- "--metrics={{ .Values.listen }}:9464"
{{- end }}

{{- define "mosaik.env" -}}
- name: POD
  valueFrom:
    fieldRef: { fieldPath: metadata.name }
- { name: MOSAIK_PEERS, value: "{{ .Release.Name }}-servers:4433" }
- { name: MOSAIK_CREDENTIALS_FILE, value: /credentials/creds }
- { name: MOSAIK_PORT, value: "4433" }
{{- end }}

{{- define "mosaik.ports" -}}
- { name: mosaik, containerPort: 4433, protocol: UDP }
- { name: health, containerPort: 8080 }
- { name: metrics, containerPort: 9464 }
{{- end }}

{{/* Takes the root context and the component. */}}
{{- define "mosaik.budget" -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ (first .).Release.Name }}-{{ last . }}s
  labels: {{- include "mosaik.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "mosaik.labels" . | nindent 6 }}
{{- end }}
