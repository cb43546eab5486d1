apiVersion: v1
kind: Service
metadata:
  {{- include "quorate.metadata" . | nindent 2 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  type: {{ .Values.service.type }}
  loadBalancerSourceRanges: {{ toJson .Values.service.loadBalancerSourceRanges }}
  # A node needs its peers in order to become ready, and its operator needs it most when it is not.
  publishNotReadyAddresses: true
  selector:
    {{- include "quorate.selector" . | nindent 4 }}
  # The health port has no authentication, so it is not part of this Service.
  ports:
    {{- range include "quorate.nodes" . | fromJsonArray }}
    - name: tls{{ .suffix }}
      port: {{ .servicePort }}
      targetPort: tls{{ .suffix }}
    {{- end }}
