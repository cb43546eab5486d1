# docs/operate/kubernetes.md says how to get these values from `quorate setup`.

image:
  # Required. Build the image from docker/Dockerfile.
  repository: ""
  # The default is the chart's appVersion. A digest takes the place of the tag. Quote a numeric tag.
  tag: ""
  digest: ""
  pullSecrets: []

# Required. The text of the config.toml that `quorate setup` wrote: pass it with
# --set-file setupConfig=DIR/config.toml. It goes into a ConfigMap, so it must hold no secrets.
setupConfig: ""

# Required. The Secret that has every file which the configuration names, under the file's own name.
existingSecret: ""

# Settings that are added to setupConfig or replace its values, by section and key.
config:
  logging:
    format: json

# The texts of policy.toml and address-book.toml. The node reloads them without a restart.
# Put the files that the policy names into the Secret, and write /etc/quorate/secret/FILE.
policy: ""
addressBook: ""

# The accounts that were added with `quorate setup`, by name. The other values describe the first
# account. Each account runs in a container of its own, in the same pod.
accounts: {}
#  base:
#    # Required. Pass it with --set-file accounts.base.setupConfig=DIR/accounts/base/config.toml.
#    setupConfig: ""
#    # Required. A Secret with only this account's files. The TLS files come from the first Secret.
#    existingSecret: ""
#    # Only the sections `logging` and `mtls` are inherited from the first account's `config`.
#    config: {}
#    # These four are not inherited. The mounts refer to the pod's extraVolumes.
#    policy: ""
#    addressBook: ""
#    env: []
#    extraVolumeMounts: []
#    # The default is the first account's resources.
#    resources: {}

# The pages and the HTTP API of all accounts, in a pod that has none of the nodes' volumes.
gateway: {}
#  # Required. Pass it with --set-file gateway.config=gateway.toml. The chart sets listen_addr.
#  config: ""
#  # Required. A Secret with ca.crt, the files that gateway.toml names, and NAME.crt and NAME.key
#  # for each context NAME.
#  existingSecret: ""
#  service: {type: LoadBalancer, annotations: {}, loadBalancerSourceRanges: []}
#  # The default is the first account's resources.
#  resources: {}

# Starts the containers without their nodes, so that you can restore a backup.
maintenance: false

# The address on which the nodes and the gateway listen. Set "::" if your pods have IPv6 addresses.
listenHost: 0.0.0.0

service:
  # The other trustees must reach this Service by plain TCP, because the node terminates TLS itself.
  type: LoadBalancer
  annotations: {}
  loadBalancerSourceRanges: []

persistence:
  # The journal needs a block device. Do not use a network file system.
  storageClass: ""
  # To change the size later, follow docs/operate/kubernetes.md.
  size: 20Gi

# The default is the value of the installed StatefulSet, or else Parallel. See docs/operate/kubernetes.md.
podManagementPolicy: ""

# An existing ServiceAccount, such as one with an IAM role for AWS KMS. If this is empty, the pod
# uses the ServiceAccount `default`.
serviceAccountName: ""

# Labels of the nodes' pod. Azure's workload identity needs azure.workload.identity/use: "true".
podLabels: {}

resources:
  requests:
    cpu: 250m
    memory: 256Mi

env: []
extraVolumes: []
extraVolumeMounts: []
podAnnotations: {}
nodeSelector: {}
tolerations: []
affinity: {}
