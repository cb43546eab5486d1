{{- $nodes := include "quorate.nodes" . | fromJsonArray -}}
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
        {{- range $key, $value := .Values.podLabels }}
        {{- if hasKey (include "quorate.selector" $ | fromYaml) $key }}
          {{- fail (printf "podLabels cannot set %s, because the Service finds the pod by that label" $key) }}
        {{- end }}
        {{ quote $key }}: {{ kindIs "string" $value | ternary $value (toJson $value) | quote }}
        {{- end }}
      annotations:
        {{- range $nodes }}
        checksum/config{{ .suffix }}: {{ .text | sha256sum | quote }}
        {{- end }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      # With an empty name, an upgrade would keep the former account and its access to keys.
      serviceAccountName: {{ .Values.serviceAccountName | default "default" | quote }}
      # A node drains within 30 s.
      terminationGracePeriodSeconds: 45
      affinity: {{ toJson .Values.affinity }}
      {{- include "quorate.pod" . | nindent 6 }}
      containers:
        {{- /* All nodes are in one pod, because they share claims.db on the one volume. */}}
        {{- range $nodes }}
        - name: {{ .container }}
          {{- include "quorate.container" $ | nindent 10 }}
          env: {{ toJson .values.env }}
          resources: {{ toJson .values.resources }}
          ports:
            - {name: tls{{ .suffix }}, containerPort: {{ .tlsPort }}}
            - {name: health{{ .suffix }}, containerPort: {{ .healthPort }}}
          {{- if $.Values.maintenance }}
          command: [sh, -c, "trap exit TERM; sleep infinity & wait"]
          {{- else }}
          args: [run, --config, /etc/quorate/config/config.toml]
          # No probe asks /ready, which fails during a quarantine. A restart would begin the
          # quarantine again, and the other nodes need this one for PBFT meanwhile.
          startupProbe:
            httpGet: {path: /health, port: health{{ .suffix }}}
            periodSeconds: 5
            failureThreshold: 360
          livenessProbe:
            httpGet: {path: /health, port: health{{ .suffix }}}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /health, port: health{{ .suffix }}}
            timeoutSeconds: 5
          {{- end }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/quorate}
            - {name: config{{ .suffix }}, mountPath: /etc/quorate/config, readOnly: true}
            - {name: secret{{ .suffix }}, mountPath: /etc/quorate/secret, readOnly: true}
            - {name: tmp{{ .suffix }}, mountPath: /tmp}
            {{- with .values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        {{- end }}
      volumes:
        {{- range $nodes }}
        - name: config{{ .suffix }}
          configMap:
            name: {{ .configMap | quote }}
        - name: secret{{ .suffix }}
          {{- if .sharedFiles }}
          projected:
            sources:
              - secret:
                  name: {{ .secret | quote }}
              # Only the TLS files, so that this node cannot read the first account's signing keys.
              - secret:
                  name: {{ (first $nodes).secret | quote }}
                  items:
                    {{- range .sharedFiles }}
                    - {key: {{ quote . }}, path: {{ quote . }}}
                    {{- end }}
          {{- else }}
          secret:
            secretName: {{ .secret | quote }}
          {{- end }}
            # This is 0400. fsGroup adds the group's right to read.
            defaultMode: 256
        - name: tmp{{ .suffix }}
          emptyDir: {}
        {{- end }}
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
