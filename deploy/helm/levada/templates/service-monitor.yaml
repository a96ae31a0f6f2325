{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "levada.name" . }}
  labels: {{- include "levada.labels" . | nindent 4 }}
    {{- with .Values.serviceMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  # Gives job="levada", which the alert rules expect.
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels: {{- include "levada.selector" . | nindent 6 }}
      app.kubernetes.io/component: headless
  endpoints:
    - port: rest
      path: /metrics
      scheme: {{ include "levada.scheme" . }}
      interval: {{ .Values.serviceMonitor.interval }}
      {{- if .Values.tls.existingSecret }}
      tlsConfig:
        serverName: {{ include "levada.name" . }}-0.{{ include "levada.domain" . }}
        ca:
          secret: {name: {{ .Values.tls.existingSecret | quote }}, key: {{ .Values.tls.caKey | quote }}}
      {{- end }}
      {{- if .Values.restUsers.existingSecret }}
      {{- $secret := required "with restUsers, the ServiceMonitor needs serviceMonitor.basicAuthSecret" .Values.serviceMonitor.basicAuthSecret }}
      basicAuth:
        username: {name: {{ quote $secret }}, key: username}
        password: {name: {{ quote $secret }}, key: password}
      {{- end }}
{{- end }}
