{{- if (.Values.csi).enabled }}
{{- $csi := .Values.csi -}}
{{- $labels := include "csi.labels" (list . "node") -}}
{{- if and (ne .Release.Namespace "kube-system") (ne (toString $csi.priorityQuota) "false") }}
# GKE admits system-node-critical pods in other namespaces only under a quota. It is no real limit.
apiVersion: v1
kind: ResourceQuota
metadata:
  name: {{ .Release.Name }}-csi-critical-pods
  labels: {{ $labels }}
spec:
  hard: {pods: "1000000"}
  scopeSelector:
    matchExpressions: [{scopeName: PriorityClass, operator: In, values: [system-node-critical]}]
---
{{ end -}}
# The driver answers the kubelet. It can restart at any time.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ .Release.Name }}-csi-node
  labels: {{ $labels }}
spec:
  selector:
    matchLabels: {{ $labels }}
  template:
    metadata:
      labels: {{ $labels }}
    spec:
      {{- include "csi.machinePod" . | nindent 6 }}
        - {name: registry, hostPath: {path: {{ $csi.kubeletDir }}/plugins_registry, type: Directory}}
      containers:
        - name: driver
          args:
            - csi
            - --socket=/csi/csi.sock
            - --driver-name={{ $csi.driverName }}
            - --node-id=$(NODE_NAME)
            - --mounter-socket=/csi/mounter.sock
            {{- include "csi.cluster" . | nindent 12 }}
          env: [{name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}]
          {{- include "csi.machineContainer" . | nindent 10 }}
        - name: registrar
          image: {{ $csi.images.registrar | quote }}
          args:
            - --csi-address=/csi/csi.sock
            - --kubelet-registration-path={{ $csi.kubeletDir }}/plugins/{{ $csi.driverName }}/csi.sock
          securityContext: {privileged: true} # SELinux would keep it from the driver's socket
          volumeMounts: [{name: sockets, mountPath: /csi}, {name: registry, mountPath: /registration}]
---
{{- $labels = include "csi.labels" (list . "mounter") }}
# The mounter runs the mounts. A new one starts beside it, and is ready once it has taken them over.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: {{ .Release.Name }}-csi-mounter
  labels: {{ $labels }}
spec:
  updateStrategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 1, maxUnavailable: 0}}
  selector:
    matchLabels: {{ $labels }}
  template:
    metadata:
      labels: {{ $labels }}
    spec:
      hostPID: true # a mount reads its callers' signals and groups from /proc
      terminationGracePeriodSeconds: 120 # to store what was written
      {{- include "csi.machinePod" . | nindent 6 }}
      containers:
        - name: mounter
          args:
            - csi
            - mounter
            - --socket=/csi/mounter.sock
            - --ready-address=:9809
            - --single-process-oom-kill
            {{- include "csi.cluster" . | nindent 12 }}
          readinessProbe: {tcpSocket: {port: 9809}, periodSeconds: 2, timeoutSeconds: 10, failureThreshold: 60}
          resources: {{ toJson $csi.mounterResources }}
          {{- include "csi.machineContainer" . | nindent 10 }}
{{- end }}
