{{- /* The gateway has a pod of its own, because a container beside the nodes would share their ServiceAccount. */}}
{{- /* An upgrade with --reuse-values does not get the defaults of values.yaml. */}}
{{- $gateway := .Values.gateway | default dict }}
{{- if or $gateway.config $gateway.existingSecret }}
{{- $nodes := include "quorate.nodes" . | fromJsonArray }}
{{- $secret := required "set gateway.existingSecret" $gateway.existingSecret | toString }}
{{- range $nodes }}
  {{- if eq .secret $secret }}
    {{- fail (printf "gateway.existingSecret and %sexistingSecret are both %s: give the gateway its own Secret, so that it cannot read a signing key" .prefix $secret) }}
  {{- end }}
{{- end }}
{{- $config := required "pass --set-file gateway.config=gateway.toml" $gateway.config | fromToml }}
{{- if $config.Error }}{{ fail (print "gateway.config is not valid TOML: " $config.Error) }}{{ end }}
{{- $_ := set $config "listen_addr" (print (include "quorate.listenHost" .) ":8443") }}

{{- /* A node's TLS certificate has only its advertised host name, so the gateway calls that name. */}}
{{- $first := (first $nodes).config }}
{{- $common := dict "endpoint" $first.node.advertise_addr "cluster_id" $first.consensus.cluster_id "cacert" "/etc/quorate/gateway/ca.crt" }}
{{- range rest $nodes }}
  {{- $account := dict "endpoint" .config.node.advertise_addr "cluster_id" .config.consensus.cluster_id }}
  {{- $_ := merge $common (dict "account" $first.accounts.name "accounts" (dict .account $account)) }}
{{- end }}
{{- $contexts := dict }}
{{- range append (values ($config.callers | default dict)) $config.people | compact }}
  {{- $stem := print "/etc/quorate/gateway/" (required "each caller in gateway.config needs a context" .context) }}
  {{- $_ := set $contexts .context (merge (dict "cert" (print $stem ".crt") "key" (print $stem ".key")) $common) }}
{{- end }}
{{- $files := dict "gateway.toml" (toToml $config) "contexts.toml" (toToml (dict "contexts" $contexts)) }}

{{- $name := print .Release.Name "-gateway" }}
{{- $labels := dict "app.kubernetes.io/name" "quorate-gateway" "app.kubernetes.io/instance" .Release.Name }}
{{- $metadata := dict "name" $name "labels" $labels }}
{{- $service := $gateway.service | default dict }}
apiVersion: v1
kind: ConfigMap
metadata: {{ toJson $metadata }}
data: {{ toJson $files }}
---
apiVersion: v1
kind: Service
metadata: {{ toJson (merge (pick $service "annotations") $metadata) }}
spec:
  type: {{ $service.type | default "LoadBalancer" }}
  loadBalancerSourceRanges: {{ toJson ($service.loadBalancerSourceRanges | default list) }}
  selector: {{ toJson $labels }}
  ports:
    - {name: https, port: 443, targetPort: https}
---
apiVersion: apps/v1
kind: Deployment
metadata: {{ toJson $metadata }}
spec:
  # A session that began with a token exists only in one process.
  replicas: 1
  selector:
    matchLabels: {{ toJson $labels }}
  template:
    metadata:
      labels: {{ toJson $labels }}
      annotations:
        checksum/config: {{ toJson $files | sha256sum | quote }}
    spec:
      {{- include "quorate.pod" . | nindent 6 }}
      containers:
        - name: gateway
          {{- include "quorate.container" . | nindent 10 }}
          args: [gateway, --config, /etc/quorate/gateway/gateway.toml]
          env:
            - {name: QUORATE_CONFIG, value: /etc/quorate/gateway/contexts.toml}
          resources: {{ toJson ($gateway.resources | default .Values.resources) }}
          ports:
            - {name: https, containerPort: 8443}
          readinessProbe:
            tcpSocket: {port: https}
          volumeMounts:
            - {name: gateway, mountPath: /etc/quorate/gateway, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        # An xlsx download is put together here.
        - name: tmp
          emptyDir: {}
        - name: gateway
          projected:
            sources:
              - configMap:
                  name: {{ quote $name }}
              - secret:
                  name: {{ quote $secret }}
            # This is 0400. fsGroup adds the group's right to read.
            defaultMode: 256
{{- end }}
