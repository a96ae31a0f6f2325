# Secrets rather than ConfigMaps: settings and connectors may contain passwords.
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "levada.name" . }}-settings
  labels: {{- include "levada.labels" . | nindent 4 }}
data:
  levada.toml: {{ include "levada.settings" . | b64enc | quote }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "levada.name" . }}-connectors
  labels: {{- include "levada.labels" . | nindent 4 }}
{{- with .Values.connectors }}
data:
  {{- range $name, $config := . }}
  {{ $name }}.json: {{ dict "name" $name "config" $config | toJson | b64enc | quote }}
  {{- end }}
{{- end }}
