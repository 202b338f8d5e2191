# Made by scripts/kubernetes.sh from deploy/helm/bucketdb. How to use it: deploy/README.md
---
# Source: bucketdb/templates/bucketdb.yaml
# Drained machines take one node at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: bucketdb
  labels: {app.kubernetes.io/name: bucketdb, app.kubernetes.io/instance: bucketdb}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: bucketdb, app.kubernetes.io/instance: bucketdb}
---
# Source: bucketdb/templates/bucketdb.yaml
# For clients, of nodes that are ready.
apiVersion: v1
kind: Service
metadata:
  name: bucketdb
  labels: {app.kubernetes.io/name: bucketdb, app.kubernetes.io/instance: bucketdb}
spec:
  selector: {app.kubernetes.io/name: bucketdb, app.kubernetes.io/instance: bucketdb}
  ports:
    - {name: api, port: 9080, targetPort: api}
    - {name: s3, port: 9000, targetPort: s3}
---
# Source: bucketdb/templates/bucketdb.yaml
# Names for nodes, by which they find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: bucketdb-nodes
  labels: {app.kubernetes.io/name: bucketdb, app.kubernetes.io/instance: bucketdb}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: bucketdb, app.kubernetes.io/instance: bucketdb}
  ports:
    - {name: peer, port: 8080, targetPort: peer}
    - {name: api, port: 9080, targetPort: api}
---
# Source: bucketdb/templates/bucketdb.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: bucketdb
  labels: {app.kubernetes.io/name: bucketdb, app.kubernetes.io/instance: bucketdb}
spec:
  serviceName: bucketdb-nodes
  replicas: 1
  podManagementPolicy: Parallel # after a power cut none is ready before the others are there; upgrades go one by one all the same
  minReadySeconds: 10
  selector:
    matchLabels: {app.kubernetes.io/name: bucketdb, app.kubernetes.io/instance: bucketdb}
  template:
    metadata:
      labels: {app.kubernetes.io/name: bucketdb, app.kubernetes.io/instance: bucketdb}
    spec:
      terminationGracePeriodSeconds: 120 # requests in flight finish, then the store is closed
      automountServiceAccountToken: false
      enableServiceLinks: false # its variables begin with BUCKETDB_, as those of settings do
      securityContext: {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532, fsGroupChangePolicy: OnRootMismatch, seccompProfile: {type: RuntimeDefault}}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: bucketdb, app.kubernetes.io/instance: bucketdb}
      containers:
        - name: bucketdb
          image: "bucketdb:0.6.0"
          args:
            - server
            - --id=$(POD_NAME)
            - --advertise=$(POD_NAME).bucketdb-nodes
            - "--initial-limits=buckets=5,quota=10G,quota-files=1000000,quota-snapshots=10G,public=no,requests=5000,bandwidth=500M"
            - --cluster-secret-file=/secret/cluster.secret
            - --s3=:9000
          envFrom:
            - configMapRef: {name: bucketdb-founded, optional: true}
          env:
            - {name: BUCKETDB_DEFAULT_BOOTSTRAP, value: "true"} # until that ConfigMap exists
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: BUCKETDB_DEFAULT_MAX_STREAMS, value: "4096"} # each pod's mount needs one
            - {name: BUCKETDB_ROOT_USER, valueFrom: {secretKeyRef: {name: bucketdb, key: root-user, optional: true}}}
            - {name: BUCKETDB_ROOT_PASSWORD, valueFrom: {secretKeyRef: {name: bucketdb, key: root-password, optional: true}}}
          ports:
            - {name: api, containerPort: 9080}
            - {name: peer, containerPort: 8080}
            - {name: s3, containerPort: 9000}
          # A node that waits for others is alive: only one that does not answer at all is started anew.
          livenessProbe: {httpGet: {path: /healthz, port: api}, initialDelaySeconds: 30, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6}
          readinessProbe: {httpGet: {path: /readyz, port: api}, periodSeconds: 5, timeoutSeconds: 5}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          resources: {"requests":{"cpu":"500m","memory":"1Gi"}}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secret, mountPath: /secret, readOnly: true}
      volumes:
        - name: secret
          secret:
            secretName: bucketdb
            items: [{key: cluster.secret, path: cluster.secret}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 100Gi}}
