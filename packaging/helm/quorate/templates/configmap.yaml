apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "quorate.metadata" . | nindent 2 }}
data:
  config.toml: |
    {{- include "quorate.config" . | trim | nindent 4 }}
  {{- with .Values.policy }}
  {{- with regexFind `(?m)^[ \t]*\w+_path *= *["'](\./)?[^/"'\n]+["']` . }}
  {{- fail (print "the policy has " (trim .) ", which the pod cannot find: add the file to the Secret, and name it /etc/quorate/secret/FILE") }}
  {{- end }}
  policy.toml: {{ toJson . }}
  {{- end }}
  {{- with .Values.addressBook }}
  address-book.toml: {{ toJson . }}
  {{- end }}
