{{- range $node := include "quorate.nodes" . | fromJsonArray }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .configMap | quote }}
  {{- include "quorate.labels" $ | nindent 2 }}
data:
  config.toml: |
    {{- .text | trim | nindent 4 }}
  {{- with .values.policy }}
  {{- with regexFind `(?m)^[ \t]*\w+_path *= *["'](\./)?[^/"'\n]+["']` . }}
  {{- fail (print (ternary "the " $node.prefix (empty $node.prefix)) "policy has " (trim .) ", which the pod cannot find: add the file to the Secret " $node.secret ", and name it /etc/quorate/secret/FILE") }}
  {{- end }}
  policy.toml: {{ toJson . }}
  {{- end }}
  {{- with .values.addressBook }}
  address-book.toml: {{ toJson . }}
  {{- end }}
{{- end }}
