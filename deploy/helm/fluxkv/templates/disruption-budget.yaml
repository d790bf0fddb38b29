# A group of three replicas keeps its quorum without one of them.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "fluxkv.name" . }}
  labels: {{- include "fluxkv.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "fluxkv.selector" . | nindent 6 }}
