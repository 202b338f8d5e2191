{{/*
The objects in Kubernetes that refusals.yaml compares the values with, as JSON. Without a cluster, as
in "helm template", there are none. A release without the driver needs no rights beyond its namespace.
*/}}
{{- define "live" -}}
{{- $name := .Release.Name -}}
{{- $namespace := .Release.Namespace -}}
{{- $live := dict "driver" (lookup "apps/v1" "DaemonSet" $namespace (printf "%s-csi-node" $name)) -}}
{{- $_ := set $live "nodes" (lookup "apps/v1" "StatefulSet" $namespace $name) -}}
{{- $_ = set $live "founded" (lookup "v1" "ConfigMap" $namespace (printf "%s-founded" $name)) -}}
{{- if or $live.driver (.Values.csi).enabled -}}
{{- $_ := set $live "namespace" (lookup "v1" "Namespace" "" $namespace) -}}
{{- end -}}
{{- if $live.driver -}}
{{- $_ := set $live "pods" (lookup "v1" "Pod" $namespace "").items -}}
{{- $_ = set $live "volumes" (lookup "v1" "PersistentVolume" "" "").items -}}
{{- $_ = set $live "classes" (lookup "storage.k8s.io/v1" "StorageClass" "" "").items -}}
{{- end -}}
{{- toJson $live -}}
{{- end }}
