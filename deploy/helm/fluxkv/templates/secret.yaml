{{- if not .Values.existingSecret }}
{{- $installed := lookup "v1" "Secret" .Release.Namespace (include "fluxkv.secret" .) }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "fluxkv.secret" . }}
  labels: {{- include "fluxkv.labels" . | nindent 4 }}
data:
  {{- /* An upgrade keeps the password. */}}
  password: {{ dig "data" "password" (randAlphaNum 32 | b64enc) $installed | quote }}
{{- end }}
