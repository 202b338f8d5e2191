{{- if (.Values.csi).enabled }}
{{- $csi := .Values.csi -}}
{{- $name := printf "%s-csi-controller" .Release.Name -}}
{{- $labels := include "csi.labels" (list . "controller") -}}
{{- $confined := "{allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}" -}}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ .Release.Namespace }}-{{ $name }}
  labels: {{ $labels }}
rules:
  - {apiGroups: [""], resources: [persistentvolumes], verbs: [get, list, watch, create, patch, delete]}
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [get, list, watch, update]}
  - {apiGroups: [""], resources: [persistentvolumeclaims/status], verbs: [patch]}
  - {apiGroups: [""], resources: [events], verbs: [list, watch, create, update, patch]}
  - {apiGroups: [""], resources: [nodes], verbs: [get, list, watch]}
  - {apiGroups: [storage.k8s.io], resources: [storageclasses, csinodes, volumeattributesclasses], verbs: [get, list, watch]}
  {{- if ($csi.snapshotClass).name }}
  - {apiGroups: [snapshot.storage.k8s.io], resources: [volumesnapshotclasses], verbs: [get, list, watch]}
  - {apiGroups: [snapshot.storage.k8s.io], resources: [volumesnapshots], verbs: [get, list, watch, update]}
  - {apiGroups: [snapshot.storage.k8s.io], resources: [volumesnapshotcontents], verbs: [get, list, watch, update, patch]}
  - {apiGroups: [snapshot.storage.k8s.io], resources: [volumesnapshotcontents/status], verbs: [update, patch]}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ .Release.Namespace }}-{{ $name }}
  labels: {{ $labels }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ .Release.Namespace }}-{{ $name }}}
subjects: [{kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }}}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
rules:
  - {apiGroups: [""], resources: [secrets], resourceNames: [{{ quote $csi.secret }}], verbs: [get]}
  - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [get, list, watch, create, update, delete]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects: [{kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }}}]
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels: {{ $labels }}
spec:
  replicas: 1
  selector:
    matchLabels: {{ $labels }}
  template:
    metadata:
      labels: {{ $labels }}
    spec:
      serviceAccountName: {{ $name }}
      enableServiceLinks: false
      {{- with include "pullSecrets" . }}
      imagePullSecrets: {{ . }}
      {{- end }}
      nodeSelector: {kubernetes.io/os: linux}
      # One user for all containers, because the socket admits only its owner.
      securityContext: {runAsNonRoot: true, runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532, seccompProfile: {type: RuntimeDefault}}
      volumes:
        - {name: sockets, emptyDir: {}}
        {{- include "csi.caVolume" . | nindent 8 }}
      containers:
        - name: driver
          image: {{ .Values.image | quote }}
          args:
            - csi
            - --socket=/csi/csi.sock
            - --driver-name={{ $csi.driverName }}
            {{- include "csi.cluster" . | nindent 12 }}
          securityContext: {{ $confined }}
          volumeMounts:
            - {name: sockets, mountPath: /csi}
            {{- include "csi.caMount" . | nindent 12 }}
        - name: provisioner
          image: {{ $csi.images.provisioner | quote }}
          # Cloning or deleting a large volume takes several calls.
          args: [--csi-address=/csi/csi.sock, --leader-election, --timeout=5m]
          securityContext: {{ $confined }}
          volumeMounts: [{name: sockets, mountPath: /csi}]
        - name: resizer
          image: {{ $csi.images.resizer | quote }}
          args: [--csi-address=/csi/csi.sock, --leader-election, --timeout=1m, --handle-volume-inuse-error=false]
          securityContext: {{ $confined }}
          volumeMounts: [{name: sockets, mountPath: /csi}]
        {{- if ($csi.snapshotClass).name }}
        - name: snapshotter
          image: {{ $csi.images.snapshotter | quote }}
          args: [--csi-address=/csi/csi.sock, --leader-election, --timeout=1m]
          securityContext: {{ $confined }}
          volumeMounts: [{name: sockets, mountPath: /csi}]
        {{- end }}
{{- end }}
