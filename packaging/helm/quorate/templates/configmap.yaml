apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "quorate.metadata" . | nindent 2 }}
data:
  config.toml: |
    {{- include "quorate.config" . | trim | nindent 4 }}
  {{- with .Values.policy }}
  policy.toml: {{ toJson . }}
  {{- end }}
  {{- with .Values.addressBook }}
  address-book.toml: {{ toJson . }}
  {{- end }}
