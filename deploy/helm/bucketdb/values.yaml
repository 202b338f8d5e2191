# The first installation founds the cluster with one node: helm install NAME . --set found=true
# When that node is ready, an upgrade without it has the others join: helm upgrade NAME . --reuse-values --set found=false
# From then on the ConfigMap NAME-founded keeps every node from founding another cluster, also after a rollback.
found: false

# Nodes. With three, any one may fail. To have fewer, drain and remove nodes first: bucketdb cluster drain
replicas: 3

# There is no public image yet: "make docker" makes one; push it to your registry.
# Give each version its own tag: "helm rollback" returns to a tag, whatever that names by then.
image: bucketdb:0.6.0
# Secrets for a private registry, which every pod gets: [{name: registry}]
imagePullSecrets: []

# A secret with the key cluster.secret ("bucketdb cluster secret" prints one), and with root-user and root-password, or without them:
# then the first node makes root's credentials, and shows them in its log once.
secret: bucketdb

storage:
  size: 100Gi
  className: "" # the cluster's default

# Serve S3 at port 9000, too.
s3: true

# A secret of type kubernetes.io/tls (tls.crt, tls.key), as cert-manager makes. With it the API, S3
# and the probes use HTTPS. A renewed certificate takes effect without a restart.
tlsSecret: ""

# A secret with the key encryption.keys: the master keys of server-side encryption, as
# "bucketdb encryption-key" prints them.
encryptionKeySecret: ""

# For other files and variables, such as a private CA for webhooks (SSL_CERT_FILE) or an audit log.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# The default limits of users, which a new cluster stores when it is founded; "" sets none. Change
# them later with "bucketdb user limit '*'", whose flags these are. See docs/operate/users.md.
initialLimits: buckets=5,quota=10G,quota-files=1000000,quota-snapshots=10G,public=no,requests=5000,bandwidth=500M

# Further flags of "bucketdb server", such as --key-rate=100
args: []

resources:
  requests: {cpu: 500m, memory: 1Gi}

# An upgrade that would harm running volumes is refused, with the steps to take. Some steps end with
# setting this to the number of the new revision. It then has no effect on later ones.
confirmRevision: 0

# The CSI driver, which serves buckets as ReadWriteMany volumes: see docs/operate/kubernetes.md. Its pods on
# the machines need the Pod Security level "privileged". All other pods meet "restricted".
csi:
  enabled: false
  driverName: csi.bucketdb # each release in one Kubernetes cluster needs its own
  # A secret with access_key and secret_key of a user who has the owner role on all buckets.
  secret: bucketdb-csi
  # Another such secret, which the machines get in its place. The write role is enough for it.
  mountSecret: ""
  # URLs of the nodes. Default: this release's service, as NAME.NAMESPACE.svc.
  endpoints: []
  # A secret with the key ca.crt, if a private authority signed the certificate in tlsSecret.
  caSecret: ""
  kubeletDir: /var/lib/kubelet
  storageClass:
    name: bucketdb # "" creates none
    reclaimPolicy: Delete
    parameters: {} # storage: "rs:4+2", compression: zstd
    mountOptions: [] # noatime, cache-ttl=1h
  # A name creates a VolumeSnapshotClass, and runs the snapshotter. Kubernetes must already have the
  # snapshot CRDs and the snapshot controller. Clones need neither.
  snapshotClass:
    name: ""
    deletionPolicy: Delete
  # Create the ResourceQuota without which GKE refuses the machines' pods outside kube-system.
  priorityQuota: true
  # The machines that can mount volumes.
  nodeSelector: {kubernetes.io/os: linux}
  tolerations: [{operator: Exists}]
  # Set no memory limit: at the limit the kernel kills a mount, which loses its unflushed data. The
  # mount option memory bounds each, at 512M by default.
  mounterResources:
    requests: {cpu: 100m, memory: 512Mi}
  images:
    provisioner: registry.k8s.io/sig-storage/csi-provisioner:v5.2.0
    resizer: registry.k8s.io/sig-storage/csi-resizer:v1.13.2
    snapshotter: registry.k8s.io/sig-storage/csi-snapshotter:v8.2.0
    registrar: registry.k8s.io/sig-storage/csi-node-driver-registrar:v2.13.0
