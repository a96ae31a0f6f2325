apiVersion: v1
kind: Service
metadata:
  name: {{ include "levada.name" . }}
  labels: {{- include "levada.labels" . | nindent 4 }}
spec:
  selector: {{- include "levada.selector" . | nindent 4 }}
  ports: {{- include "levada.ports" . | nindent 4 }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "levada.name" . }}-headless
  labels: {{- include "levada.labels" . | nindent 4 }}
    app.kubernetes.io/component: headless
spec:
  clusterIP: None
  # Pods become ready only after they have found each other.
  publishNotReadyAddresses: true
  selector: {{- include "levada.selector" . | nindent 4 }}
  ports: {{- include "levada.ports" . | nindent 4 }}
