{{/* The labels of a component, given as (list $ NAME). The nodes' services must not select it. */}}
{{- define "csi.labels" -}}
{app.kubernetes.io/name: bucketdb-csi-{{ index . 1 }}, app.kubernetes.io/instance: {{ (first .).Release.Name }}}
{{- end }}

{{/* The URLs of the cluster. */}}
{{- define "csi.endpoint" -}}
{{- $service := printf "%s://%s.%s.svc:9080" (ternary "https" "http" (eq (include "tls" .) "true")) .Release.Name .Release.Namespace -}}
{{ join "," .Values.csi.endpoints | default $service }}
{{- end }}

{{/* The flags that say where the cluster is. */}}
{{- define "csi.cluster" -}}
- {{ printf "--endpoint=%s" (include "csi.endpoint" .) | quote }}
{{- if .Values.csi.caSecret }}
- --ca-file=/ca/ca.crt
{{- end }}
{{- end }}

{{/* The parameters of the StorageClass. */}}
{{- define "csi.parameters" -}}
{{- $csi := .Values.csi -}}
{{- range $use, $secret := dict "provisioner" $csi.secret "controller-expand" $csi.secret "node-publish" ($csi.mountSecret | default $csi.secret) }}
csi.storage.k8s.io/{{ $use }}-secret-name: {{ quote $secret }}
csi.storage.k8s.io/{{ $use }}-secret-namespace: {{ quote $.Release.Namespace }}
{{- end }}
{{- range $key, $value := $csi.storageClass.parameters }}
{{ $key }}: {{ quote $value }}
{{- end }}
{{- end }}

{{- define "csi.caVolume" -}}
{{- with .Values.csi.caSecret -}}
- {name: ca, secret: {secretName: {{ quote . }}, items: [{key: ca.crt, path: ca.crt}]}}
{{- end }}
{{- end }}

{{- define "csi.caMount" -}}
{{- if .Values.csi.caSecret -}}
- {name: ca, mountPath: /ca, readOnly: true}
{{- end }}
{{- end }}

{{/* What the pods of the driver and the mounter have in common on each machine. */}}
{{- define "csi.machinePod" -}}
{{- $csi := .Values.csi -}}
priorityClassName: system-node-critical
automountServiceAccountToken: false
enableServiceLinks: false
{{- with include "pullSecrets" . }}
imagePullSecrets: {{ . }}
{{- end }}
nodeSelector: {{ toJson $csi.nodeSelector }}
tolerations: {{ toJson $csi.tolerations }}
securityContext: {runAsUser: 0, runAsGroup: 0}
volumes:
  - {name: pods, hostPath: {path: {{ $csi.kubeletDir }}/pods, type: Directory}}
  - {name: sockets, hostPath: {path: {{ $csi.kubeletDir }}/plugins/{{ $csi.driverName }}, type: DirectoryOrCreate}}
  {{- include "csi.caVolume" . | nindent 2 }}
{{- end }}

{{/* Mounts and unmounts of both must reach the machine, which takes a privileged container. */}}
{{- define "csi.machineContainer" -}}
image: {{ .Values.image | quote }}
securityContext: {privileged: true, readOnlyRootFilesystem: true}
volumeMounts:
  - {name: pods, mountPath: {{ .Values.csi.kubeletDir }}/pods, mountPropagation: Bidirectional}
  - {name: sockets, mountPath: /csi}
  {{- include "csi.caMount" . | nindent 2 }}
{{- end }}
