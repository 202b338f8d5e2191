{{- if (.Values.csi).enabled }}
{{- $csi := .Values.csi -}}
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata:
  name: {{ $csi.driverName }}
  labels: {{ include "csi.labels" (list . "driver") }}
spec:
  attachRequired: false
  requiresRepublish: true # the repeated call replaces a dead mount
  fsGroupPolicy: None # the kubelet would walk the whole volume at each of those calls
  volumeLifecycleModes: [Persistent] # with inline volumes, any pod could name any bucket
{{- with $csi.storageClass.name }}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: {{ . }}
  labels: {{ include "csi.labels" (list $ "driver") }}
provisioner: {{ $csi.driverName }}
allowVolumeExpansion: true
reclaimPolicy: {{ $csi.storageClass.reclaimPolicy }}
mountOptions: {{ toJson $csi.storageClass.mountOptions }}
parameters:
  {{- include "csi.parameters" $ | trim | nindent 2 }}
{{- end }}
{{- with ($csi.snapshotClass).name }}
---
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshotClass
metadata:
  name: {{ . }}
  labels: {{ include "csi.labels" (list $ "driver") }}
driver: {{ $csi.driverName }}
deletionPolicy: {{ $csi.snapshotClass.deletionPolicy }}
parameters:
  {{- range $use := list "snapshotter" "snapshotter-list" }}
  csi.storage.k8s.io/{{ $use }}-secret-name: {{ quote $csi.secret }}
  csi.storage.k8s.io/{{ $use }}-secret-namespace: {{ quote $.Release.Namespace }}
  {{- end }}
{{- end }}
{{- end }}
