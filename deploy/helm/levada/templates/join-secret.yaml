{{- if and (eq .Values.mode "cluster") (not .Values.joinSecret.existingSecret) }}
{{- $name := printf "%s-join" (include "levada.name" .) }}
{{- $existing := lookup "v1" "Secret" .Release.Namespace $name | default dict }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "levada.labels" . | nindent 4 }}
  annotations:
    # Like the volumes, it outlives the release.
    helm.sh/resource-policy: keep
data:
  join-secret: {{ dig "data" "join-secret" (randAlphaNum 48 | b64enc) $existing | quote }}
{{- end }}
