{{- $component := list . "gateway" }}
{{- $gateways := .Values.gateways }}
{{- if $gateways.count }}
{{- if eq $gateways.credentialsSecret .Values.servers.credentialsSecret }}
  {{- fail "gateways.credentialsSecret must differ from the servers', whose file has all rights" }}
{{- end }}
{{- if and $gateways.tlsSecret $gateways.plainHttp }}
  {{- fail "set only one of gateways.tlsSecret and gateways.plainHttp" }}
{{- end }}
{{- if not (or $gateways.tlsSecret $gateways.plainHttp) }}
  {{- fail "callers' tokens would travel unencrypted. Set gateways.tlsSecret, or accept that with gateways.plainHttp=true" }}
{{- end -}}

apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-gateway
  labels: {{- include "mosaik.labels" $component | nindent 4 }}
spec:
  selector: {{- include "mosaik.labels" $component | nindent 4 }}
  ports:
    {{- if $gateways.tlsSecret }}
    - { name: https, port: 443, targetPort: api }
    {{- else }}
    - { name: http, port: 80, targetPort: api }
    {{- end }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}-gateway
  labels: {{- include "mosaik.labels" $component | nindent 4 }}
spec:
  replicas: {{ int $gateways.count }}
  selector:
    matchLabels: {{- include "mosaik.labels" $component | nindent 6 }}
  template:
    metadata:
      labels: {{- include "mosaik.labels" $component | nindent 8 }}
    spec:
      {{- include "mosaik.pod" $component | nindent 6 }}
      containers:
        - name: gateway
          {{- include "mosaik.container" . | nindent 10 }}
          args:
            - gateway
            {{- include "mosaik.args" . | nindent 12 }}
            - "--http={{ .Values.listen }}:8081"
            {{- if $gateways.tlsSecret }}
            - --http-cert=/tls/tls.crt
            - --http-key=/tls/tls.key
            {{- else }}
            - --http-plain
            {{- end }}
            {{- range $gateways.args }}
            - {{ quote . }}
            {{- end }}
          env:
            {{- include "mosaik.env" . | nindent 12 }}
          ports:
            {{- include "mosaik.ports" . | nindent 12 }}
            - { name: api, containerPort: 8081 }
          resources: {{ toJson $gateways.resources }}
          volumeMounts:
            - { name: credentials, mountPath: /credentials, readOnly: true }
            - { name: tmp, mountPath: /tmp }
            {{- if $gateways.tlsSecret }}
            - { name: tls, mountPath: /tls, readOnly: true }
            {{- end }}
      volumes:
        - name: credentials
          secret: { secretName: {{ quote $gateways.credentialsSecret }} }
        - name: tmp
          emptyDir: {}
        {{- with $gateways.tlsSecret }}
        - name: tls
          secret: { secretName: {{ quote . }} }
        {{- end }}
---
{{ include "mosaik.budget" $component }}
{{- end }}
