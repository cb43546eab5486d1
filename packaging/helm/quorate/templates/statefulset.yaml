apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "quorate.metadata" . | nindent 2 }}
spec:
  # Never run a second replica. Two processes with the same keys could vote twice.
  replicas: 1
  # Only Parallel replaces a pod that is not ready. The field is immutable, so an upgrade keeps it.
  {{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace .Release.Name }}
  podManagementPolicy: {{ .Values.podManagementPolicy | default (dig "spec" "podManagementPolicy" "Parallel" $installed) }}
  serviceName: {{ .Release.Name | quote }}
  selector:
    matchLabels:
      {{- include "quorate.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "quorate.selector" . | nindent 8 }}
      annotations:
        checksum/config: {{ include "quorate.config" . | sha256sum | quote }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ .Values.serviceAccountName | quote }}
      automountServiceAccountToken: false
      # A Service named quorate-node would set QUORATE_NODE_PORT, which looks like a setting.
      enableServiceLinks: false
      # A node drains within 30 s.
      terminationGracePeriodSeconds: 45
      imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      affinity: {{ toJson .Values.affinity }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: node
          {{- with .Values.image }}
          {{- if kindIs "float64" .tag }}{{ fail "image.tag must be a string: put it in quotes, or use --set-string" }}{{ end }}
          image: "{{ required "set image.repository" .repository }}{{ if .digest }}@{{ .digest }}{{ else }}:{{ .tag | default $.Chart.AppVersion }}{{ end }}"
          {{- end }}
          args: [run, --config, /etc/quorate/config/config.toml]
          env: {{ toJson .Values.env }}
          resources: {{ toJson .Values.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          ports:
            - {name: tls, containerPort: 9000}
            - {name: health, containerPort: 8080}
          # No probe asks /ready, which fails during a quarantine. A restart would begin the
          # quarantine again, and the other nodes need this one for PBFT meanwhile.
          startupProbe:
            httpGet: {path: /health, port: health}
            periodSeconds: 5
            failureThreshold: 360
          livenessProbe:
            httpGet: {path: /health, port: health}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /health, port: health}
            timeoutSeconds: 5
          volumeMounts:
            - {name: data, mountPath: /var/lib/quorate}
            - {name: config, mountPath: /etc/quorate/config, readOnly: true}
            - {name: secret, mountPath: /etc/quorate/secret, readOnly: true}
            - {name: tmp, mountPath: /tmp}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: config
          configMap:
            name: {{ .Release.Name | quote }}
        - name: secret
          secret:
            secretName: {{ required "set existingSecret" .Values.existingSecret | quote }}
            # This is 0400. fsGroup adds the group's right to read.
            defaultMode: 256
        - name: tmp
          emptyDir: {}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}
