{{- define "quorate.selector" -}}
app.kubernetes.io/name: quorate
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "quorate.metadata" -}}
name: {{ .Release.Name | quote }}
{{ include "quorate.labels" . }}
{{- end }}

{{- define "quorate.labels" -}}
labels:
  {{- include "quorate.selector" . | nindent 2 }}
  app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* What the nodes and the gateway have in common. */}}
{{- define "quorate.pod" -}}
automountServiceAccountToken: false
# A Service named quorate-node would set QUORATE_NODE_PORT, which looks like a setting.
enableServiceLinks: false
imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
nodeSelector: {{ toJson .Values.nodeSelector }}
tolerations: {{ toJson .Values.tolerations }}
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
{{- end }}

{{- define "quorate.container" -}}
{{- with $.Values.image }}
{{- if kindIs "float64" .tag }}{{ fail "image.tag must be a string: put it in quotes, or use --set-string" }}{{ end -}}
image: "{{ required "set image.repository" .repository }}{{ if .digest }}@{{ .digest }}{{ else }}:{{ .tag | default $.Chart.AppVersion }}{{ end }}"
{{- end }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
{{- end }}

{{/* The kubelet's probes and the Services call the pod's own address, which only these two cover. */}}
{{- define "quorate.listenHost" -}}
{{- $given := .Values.listenHost | default "0.0.0.0" | toString }}
{{- $hosts := dict "0.0.0.0" "0.0.0.0" "::" "[::]" "[::]" "[::]" }}
{{- get $hosts $given | required (printf "listenHost is %s, but must be 0.0.0.0, or :: for IPv6" $given) }}
{{- end }}

{{/* One node's configuration from `quorate setup`, with the paths and addresses of the pod. */}}
{{- define "quorate.config" -}}
{{- $config := required (printf "pass --set-file %ssetupConfig=%s/config.toml" .prefix .setupDir) .values.setupConfig | fromToml }}
{{- if $config.Error }}{{ fail (print .prefix "setupConfig is not valid TOML: " $config.Error) }}{{ end }}
{{- if not (dig "consensus" "cluster_id" "" $config) }}
  {{- fail (print .prefix "setupConfig has no cluster id: run `quorate setup accept` first") }}
{{- end }}
{{- range $_, $section := $config }}
  {{- range $key, $value := $section }}
    {{- if and $value (or (hasSuffix "_path" $key) (has $key (list "policy" "address_book"))) }}
      {{- $_ := set $section $key (print "/etc/quorate/secret/" (base $value)) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- $pod := dict "listen_addr" (print .listenHost ":" .tlsPort) "health_addr" (print .listenHost ":" .healthPort) "data_dir" .dataDir }}
{{- /* A node does not create this directory, so it is the root of the volume. */}}
{{- with $config.accounts }}{{ $_ := set . "claims_dir" "/var/lib/quorate" }}{{ end }}
{{- if .values.policy }}{{ $_ := set $pod "policy" "/etc/quorate/config/policy.toml" }}{{ end }}
{{- if .values.addressBook }}{{ $_ := set $pod "address_book" "/etc/quorate/config/address-book.toml" }}{{ end }}
{{- /* toToml would write the whole numbers of a values file as floats, so the values go through JSON. */}}
{{- range $name, $section := mergeOverwrite $config (dict "node" $pod) (deepCopy (.values.config | default dict)) }}
[{{ $name }}]
  {{- range $key, $value := $section }}
{{ $key }} = {{ toRawJson $value }}
  {{- end }}
{{- end }}
{{- end }}

{{/*
The nodes of the pod as a JSON array, beginning with the first account's. Ports and volumes are
named by a number, because the name of a port can have only 15 characters.
*/}}
{{- define "quorate.nodes" -}}
{{- $first := dict "container" "node" "configMap" .Release.Name "dataDir" "/var/lib/quorate/data" }}
{{- $nodes := list (merge $first (dict "values" (omit .Values "accounts") "prefix" "" "setupDir" "DIR")) }}
{{- range $name, $given := .Values.accounts }}
  {{- $values := deepCopy ($given | default dict) }}
  {{- $known := list "setupConfig" "existingSecret" "config" "policy" "addressBook" "env" "extraVolumeMounts" "resources" }}
  {{- range $key, $_ := $values }}
    {{- if not (has $key $known) }}
      {{- fail (printf "accounts.%s.%s is not a value of an account: use one of %s" $name $key (join ", " $known)) }}
    {{- end }}
  {{- end }}
  {{- $inherited := deepCopy (pick ($.Values.config | default dict) "logging" "mtls") }}
  {{- $_ := set $values "config" (mergeOverwrite $inherited ($values.config | default dict)) }}
  {{- $_ := set $values "resources" ($values.resources | default $.Values.resources) }}
  {{- $_ := set $values "env" ($values.env | default list) }}
  {{- /* Kubernetes refuses a container name that ends in a hyphen or has more than 63 characters. */}}
  {{- $label := ternary $name (sha256sum $name | trunc 8) (regexMatch "^.{0,57}[^-]$" $name) }}
  {{- $nodes = append $nodes (dict
    "account" $name
    "values" $values
    "prefix" (printf "accounts.%s." $name)
    "setupDir" (print "DIR/accounts/" $name)
    "container" (print "node-" $label)
    "configMap" (print $.Release.Name "-account-" $label)
    "dataDir" (print "/var/lib/quorate/accounts/" $name)
  ) }}
{{- end }}
{{- range $number, $node := $nodes }}
  {{- $_ := set $node "suffix" (ternary "" (print "-" $number) (eq $number 0)) }}
  {{- $_ := set $node "listenHost" (include "quorate.listenHost" $) }}
  {{- $_ := set $node "tlsPort" (add 9000 $number) }}
  {{- $_ := set $node "healthPort" (add 8080 $number) }}
  {{- $_ := set $node "text" (include "quorate.config" $node) }}
  {{- $_ := set $node "config" (fromToml $node.text) }}
  {{- $_ := set $node "servicePort" (dig "node" "advertise_addr" ":9000" $node.config | splitList ":" | last | int) }}
  {{- $_ := set $node "secret" (required (printf "set %sexistingSecret" $node.prefix) $node.values.existingSecret | toString) }}
  {{- $shared := list }}
  {{- range $_, $path := ternary dict $node.config.mtls (eq $number 0) }}
    {{- if hasPrefix "/etc/quorate/secret/" (toString $path) }}{{ $shared = append $shared (base $path) }}{{ end }}
  {{- end }}
  {{- $_ := set $node "sharedFiles" (uniq $shared) }}
{{- end }}
{{- include "quorate.checkAccounts" $nodes }}
{{- toJson $nodes }}
{{- end }}

{{/* No node approves a payment until the nodes of all accounts in its accounts.all have started. */}}
{{- define "quorate.checkAccounts" -}}
{{- $all := dig "accounts" "all" list (first .).config }}
{{- $name := dig "accounts" "name" "" (first .).config }}
{{- if and $all (ne $name (first $all)) }}
  {{- fail (printf "setupConfig is for the account %s, but must be for the first account, %s: pass DIR/config.toml" $name (first $all)) }}
{{- end }}
{{- $added := rest $all | default list }}
{{- $given := list }}
{{- range rest . }}
  {{- $given = append $given .account }}
  {{- if eq .account $name }}
    {{- fail (printf "%s is the first account, which setupConfig describes: remove accounts.%s" $name $name) }}
  {{- else if not (has .account $added) }}
    {{- fail (printf "accounts.%s is given, but accounts.all in setupConfig is %s: check the name, and pass setupConfig again, because `quorate setup accept` changes that file" .account (toJson $all)) }}
  {{- end }}
  {{- $own := dig "accounts" "name" "" .config }}
  {{- if ne $own .account }}
    {{- fail (printf "%ssetupConfig has accounts.name = %q: pass %s/config.toml" .prefix $own .setupDir) }}
  {{- end }}
  {{- $ownAll := dig "accounts" "all" list .config }}
  {{- if not (deepEqual $ownAll $all) }}
    {{- fail (printf "accounts.all is %s in %ssetupConfig, but %s in setupConfig: pass the files of all accounts again, because `quorate setup accept` changes them all" (toJson $ownAll) .prefix (toJson $all)) }}
  {{- end }}
{{- end }}
{{- range $added }}
  {{- if not (has . $given) }}
    {{- fail (printf "accounts.all in setupConfig has %s, and no payment is approved without that account's node: set accounts.%s.setupConfig and accounts.%s.existingSecret" . . .) }}
  {{- end }}
{{- end }}
{{- range $number, $node := . }}
  {{- range slice $ 0 $number }}
    {{- if eq .secret $node.secret }}
      {{- fail (printf "%sexistingSecret and %sexistingSecret are both %s: give each account its own Secret, so that no node can read another account's keys" .prefix $node.prefix .secret) }}
    {{- else if eq .servicePort $node.servicePort }}
      {{- fail (printf "%ssetupConfig and %ssetupConfig both advertise port %d: each account needs its own port in node.advertise_addr" .prefix $node.prefix .servicePort) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}
