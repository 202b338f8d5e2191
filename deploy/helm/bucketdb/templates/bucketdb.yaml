{{- $name := .Release.Name -}}
{{- $nodes := printf "%s-nodes" $name -}}
{{- $tls := include "tls" . -}}
{{- $peers := list -}}
{{- range $i := until (int .Values.replicas) }}{{ $peers = append $peers (printf "%s-%d.%s:8080" $name $i $nodes) }}{{ end -}}
{{- if not .Values.found -}}
# Records that the cluster exists. It outlives this revision, so that the founding node joins after a rollback.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-founded
  labels: {app.kubernetes.io/name: bucketdb, app.kubernetes.io/instance: {{ $name }}}
  annotations: {helm.sh/resource-policy: keep}
data:
  BUCKETDB_BOOTSTRAP: "false"
  BUCKETDB_JOIN: {{ join "," $peers | quote }}
---
{{ end -}}
# For clients, of nodes that are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {app.kubernetes.io/name: bucketdb, app.kubernetes.io/instance: {{ $name }}}
spec:
  selector: {app.kubernetes.io/name: bucketdb, app.kubernetes.io/instance: {{ $name }}}
  ports:
    - {name: api, port: 9080, targetPort: api}
    {{- if .Values.s3 }}
    - {name: s3, port: 9000, targetPort: s3}
    {{- end }}
---
# Names for nodes, by which they find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $nodes }}
  labels: {app.kubernetes.io/name: bucketdb, app.kubernetes.io/instance: {{ $name }}}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: bucketdb, app.kubernetes.io/instance: {{ $name }}}
  ports:
    - {name: peer, port: 8080, targetPort: peer}
    - {name: api, port: 9080, targetPort: api}
---
# Drained machines take one node at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {app.kubernetes.io/name: bucketdb, app.kubernetes.io/instance: {{ $name }}}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: bucketdb, app.kubernetes.io/instance: {{ $name }}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {app.kubernetes.io/name: bucketdb, app.kubernetes.io/instance: {{ $name }}}
spec:
  serviceName: {{ $nodes }}
  replicas: {{ ternary 1 (int .Values.replicas) .Values.found }}
  podManagementPolicy: Parallel # after a power cut none is ready before the others are there; upgrades go one by one all the same
  minReadySeconds: 10
  selector:
    matchLabels: {app.kubernetes.io/name: bucketdb, app.kubernetes.io/instance: {{ $name }}}
  template:
    metadata:
      labels: {app.kubernetes.io/name: bucketdb, app.kubernetes.io/instance: {{ $name }}}
    spec:
      terminationGracePeriodSeconds: 120 # requests in flight finish, then the store is closed
      automountServiceAccountToken: false
      {{- with include "pullSecrets" . }}
      imagePullSecrets: {{ . }}
      {{- end }}
      enableServiceLinks: false # its variables begin with BUCKETDB_, as those of settings do
      securityContext: {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532, fsGroupChangePolicy: OnRootMismatch, seccompProfile: {type: RuntimeDefault}}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: bucketdb, app.kubernetes.io/instance: {{ $name }}}
      containers:
        - name: bucketdb
          image: {{ .Values.image | quote }}
          args:
            - server
            - --id=$(POD_NAME)
            - --advertise=$(POD_NAME).{{ $nodes }}
            {{- if .Values.found }}
            {{- with .Values.initialLimits }}
            - {{ printf "--initial-limits=%s" . | quote }}
            {{- end }}
            {{- else }}
            - --join={{ join "," $peers }}
            {{- end }}
            - --cluster-secret-file=/secret/cluster.secret
            {{- if .Values.s3 }}
            - --s3=:9000
            {{- end }}
            {{- if .Values.tlsSecret }}
            - --tls-cert=/tls/tls.crt
            - --tls-key=/tls/tls.key
            {{- end }}
            {{- if .Values.encryptionKeySecret }}
            - --encryption-key-file=/encryption/encryption.keys
            {{- end }}
            {{- range .Values.args }}
            - {{ . | quote }}
            {{- end }}
          {{- if .Values.found }}
          envFrom:
            - configMapRef: {name: {{ $name }}-founded, optional: true}
          {{- end }}
          env:
            {{- if .Values.found }}
            - {name: BUCKETDB_DEFAULT_BOOTSTRAP, value: "true"} # until that ConfigMap exists
            {{- end }}
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: BUCKETDB_DEFAULT_MAX_STREAMS, value: "4096"} # each pod's mount needs one
            - {name: BUCKETDB_ROOT_USER, valueFrom: {secretKeyRef: {name: {{ .Values.secret }}, key: root-user, optional: true}}}
            - {name: BUCKETDB_ROOT_PASSWORD, valueFrom: {secretKeyRef: {name: {{ .Values.secret }}, key: root-password, optional: true}}}
            {{- range .Values.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - {name: api, containerPort: 9080}
            - {name: peer, containerPort: 8080}
            {{- if .Values.s3 }}
            - {name: s3, containerPort: 9000}
            {{- end }}
          # A node that waits for others is alive: only one that does not answer at all is started anew.
          livenessProbe: {httpGet: {path: /healthz, port: api{{ if $tls }}, scheme: HTTPS{{ end }}}, initialDelaySeconds: 30, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6}
          readinessProbe: {httpGet: {path: /readyz, port: api{{ if $tls }}, scheme: HTTPS{{ end }}}, periodSeconds: 5, timeoutSeconds: 5}
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          resources: {{ toJson .Values.resources }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secret, mountPath: /secret, readOnly: true}
            {{- if .Values.tlsSecret }}
            - {name: tls, mountPath: /tls, readOnly: true}
            {{- end }}
            {{- if .Values.encryptionKeySecret }}
            - {name: encryption, mountPath: /encryption, readOnly: true}
            {{- end }}
            {{- range .Values.extraVolumeMounts }}
            - {{ toJson . }}
            {{- end }}
      volumes:
        - name: secret
          secret:
            secretName: {{ .Values.secret }}
            items: [{key: cluster.secret, path: cluster.secret}]
        {{- with .Values.tlsSecret }}
        - {name: tls, secret: {secretName: {{ quote . }}}}
        {{- end }}
        {{- with .Values.encryptionKeySecret }}
        - {name: encryption, secret: {secretName: {{ quote . }}}}
        {{- end }}
        {{- range .Values.extraVolumes }}
        - {{ toJson . }}
        {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources: {requests: {storage: {{ .Values.storage.size }}}}
