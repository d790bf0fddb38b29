{{- if .Values.backup.repository }}
{{- $name := include "fluxkv.name" . }}
{{- $tls := .Values.tls | default dict }}
# A StatefulSet, because a repository takes one agent at a time.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name | trunc 45 | trimSuffix "-" }}-backup
  labels: {{- include "fluxkv.labels" . | nindent 4 }}
spec:
  replicas: 1
  serviceName: {{ $name }}-nodes
  # Another name than that of the nodes, so that no service leads to this pod.
  selector:
    matchLabels:
      app.kubernetes.io/name: fluxkv-backup
      app.kubernetes.io/instance: {{ .Release.Name | quote }}
  template:
    metadata:
      labels:
        app.kubernetes.io/name: fluxkv-backup
        app.kubernetes.io/instance: {{ .Release.Name | quote }}
    spec:
      {{- include "fluxkv.pod" . | nindent 6 }}
      containers:
        - name: backup
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: {{ concat (list "fluxkv" "backup" "run" "--init") .Values.backup.flags | toJson }}
          # With these, `kubectl exec POD -- fluxkv restore ...` needs no further flags.
          env:
            - {name: FLUXKV_BACKUP_REPOSITORY, value: {{ .Values.backup.repository | quote }}}
            - {name: FLUXKV_BACKUP_KEY_FILE, value: /backup-secret/key}
            - name: FLUXKV_BACKUP_CONNECT
              value: "{{ $name }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}:{{ .Values.ports.http }}"
            - {name: FLUXKV_BACKUP_PASSWORD_FILE, value: /passwords/password}
            {{- if $tls.secret }}
            - {name: FLUXCTL_TLS_CA, value: /tls/ca.crt}
            {{- end }}
          resources: {{- toYaml .Values.backup.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: password, mountPath: /passwords, readOnly: true}
            - {name: backup-secret, mountPath: /backup-secret, readOnly: true}
            - {name: repository, mountPath: /backup}
            {{- if $tls.secret }}
            - {name: tls, mountPath: /tls, readOnly: true}
            {{- end }}
      volumes:
        {{- with $tls.secret }}
        - {name: tls, secret: {secretName: {{ . | quote }}, items: [{key: ca.crt, path: ca.crt}]}}
        {{- end }}
        - name: password
          secret:
            secretName: {{ include "fluxkv.secret" . }}
        - name: backup-secret
          secret:
            secretName: {{ required "backup.secret must name a Secret with the key of the backups" .Values.backup.secret | quote }}
        - name: repository
          {{- if .Values.backup.existingClaim }}
          persistentVolumeClaim:
            claimName: {{ .Values.backup.existingClaim | quote }}
          {{- else if hasPrefix "s3://" .Values.backup.repository }}
          emptyDir: {}  # for --scratch
          {{- else }}
          {{- fail "a backup to a directory needs backup.existingClaim" }}
          {{- end }}
{{- end }}
