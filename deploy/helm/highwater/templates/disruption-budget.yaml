{{- if .Values.disruptionBudget -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "highwater.name" . }}
  labels: {{- include "highwater.labels" . | nindent 4 }}
spec:
  # Three replicas lose their majority with the second broker, however many brokers there are.
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "highwater.selector" . | nindent 6 }}
{{- end }}
