{{- define "quorate.selector" -}}
app.kubernetes.io/name: quorate
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "quorate.metadata" -}}
name: {{ .Release.Name | quote }}
labels:
  {{- include "quorate.selector" . | nindent 2 }}
  app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* The configuration from `quorate setup`, with the paths and addresses of the pod. */}}
{{- define "quorate.config" -}}
{{- $config := required "pass --set-file setupConfig=DIR/config.toml" .Values.setupConfig | fromToml }}
{{- if $config.Error }}{{ fail (print "setupConfig is not valid TOML: " $config.Error) }}{{ end }}
{{- if not (dig "consensus" "cluster_id" "" $config) }}
  {{- fail "setupConfig has no cluster id: run `quorate setup accept` first" }}
{{- end }}
{{- range $_, $section := $config }}
  {{- range $key, $value := $section }}
    {{- if and $value (or (hasSuffix "_path" $key) (has $key (list "policy" "address_book"))) }}
      {{- $_ := set $section $key (print "/etc/quorate/secret/" (base $value)) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- $pod := dict "listen_addr" "0.0.0.0:9000" "health_addr" "0.0.0.0:8080" "data_dir" "/var/lib/quorate/data" }}
{{- if .Values.policy }}{{ $_ := set $pod "policy" "/etc/quorate/config/policy.toml" }}{{ end }}
{{- if .Values.addressBook }}{{ $_ := set $pod "address_book" "/etc/quorate/config/address-book.toml" }}{{ end }}
{{- /* toToml would write the whole numbers of a values file as floats, so the values go through JSON. */}}
{{- range $name, $section := mergeOverwrite $config (dict "node" $pod) .Values.config }}
[{{ $name }}]
  {{- range $key, $value := $section }}
{{ $key }} = {{ toRawJson $value }}
  {{- end }}
{{- end }}
{{- end }}
