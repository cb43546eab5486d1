# docs/kubernetes.md says how to get these values from `quorate setup`.

image:
  # Required. Build the image from docker/Dockerfile.
  repository: ""
  # The default is the chart's appVersion. A digest takes the place of the tag.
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
policy: ""
addressBook: ""

service:
  # The other trustees must reach this Service by plain TCP, because the node terminates TLS itself.
  type: LoadBalancer
  annotations: {}
  loadBalancerSourceRanges: []

persistence:
  # The journal needs a block device. Do not use a network file system.
  storageClass: ""
  size: 20Gi

# An existing ServiceAccount, such as one with an IAM role for AWS KMS.
serviceAccountName: ""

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
