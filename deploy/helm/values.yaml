# docs/containers.md says how to build the image and create the Secrets.

# The network's name. Required.
network: ""
image: localhost/mosaik:0.9.0
# For a private registry, such as [{ name: registry }].
imagePullSecrets: []
# Where the HTTP ports listen. On a kernel without IPv6, use 0.0.0.0.
listen: "[::]"

servers:
  # After the installation, run deploy/scale first, and then set this to the same number.
  count: 3
  # The N of the role server:N. docs/keepers.md says how to change it later.
  copies: 3
  # The Secret with the servers' credentials, under the key `creds`.
  credentialsSecret: server-credentials
  # The Secret with MOSAIK_BACKUP_TO, MOSAIK_BACKUP_PUBLIC_KEY and the store's variables.
  backupSecret: server-backup
  # For the service account RELEASE-server, which only the servers use, such as eks.amazonaws.com/role-arn.
  accountAnnotations: {}
  # Kubernetes lets no upgrade change these two. An empty class is the cluster's default.
  storage: 16Gi
  storageClass: ""
  # Further options of `mosaik server`, such as --max-bytes=8GiB.
  args: []
  nodeSelector: {}
  tolerations: []
  resources:
    requests: { cpu: 100m, memory: 256Mi }

gateways:
  count: 0
  # The Secret with a service's credentials, under the key `creds`.
  credentialsSecret: gateway-credentials
  # A Secret of the type kubernetes.io/tls. Gateways need either this or `plainHttp`.
  tlsSecret: ""
  # Serves HTTP without TLS, so callers' tokens travel unencrypted unless a service mesh encrypts them.
  plainHttp: false
  # Further options of `mosaik gateway`, such as --http-origin=https://shop.example.
  args: []
  nodeSelector: {}
  tolerations: []
  resources:
    requests: { cpu: 50m, memory: 64Mi }
