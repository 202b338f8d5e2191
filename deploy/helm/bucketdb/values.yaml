# The first installation founds the cluster with one node: helm install NAME . --set found=true
# When that node is ready, an upgrade without it has the others join: helm upgrade NAME . --reuse-values --set found=false
# Never set it again: a node that lost its disk would start another, empty cluster.
found: false

# Nodes. With three, any one may fail. To have fewer, drain and remove nodes first: bucketdb cluster drain
replicas: 3

# There is no public image yet: "make docker" makes one; push it to your registry.
image: bucketdb:latest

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

# Further flags of "bucketdb server", such as --key-rate=100
args: []

resources:
  requests: {cpu: 500m, memory: 1Gi}
