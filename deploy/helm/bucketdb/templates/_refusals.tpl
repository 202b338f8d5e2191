{{/* The services, the probes and the mounts expect the API on port 9080. */}}
{{- define "refuse.port" -}}
{{- $addresses := regexFindAll `(^| )--?api[= ]\S+` (join " " .Values.args) -1 -}}
{{- range .Values.extraEnv -}}
{{- if and (eq (toString .name) "BUCKETDB_API") .value }}{{ $addresses = append $addresses (printf "BUCKETDB_API=%v" .value) }}{{ end -}}
{{- end -}}
{{- range $addresses -}}
{{- if not (hasSuffix ":9080" .) }}

{{ trim . }} moves the API from port 9080, where the services, the probes and the mounts expect it.
Remove it, and create a Service of your own for another port.
{{- end -}}
{{- end -}}
{{- end }}

{{- define "refuse.podSecurity" -}}
{{- $level := dig "namespace" "metadata" "labels" "pod-security.kubernetes.io/enforce" "privileged" .live -}}
{{- if and (.chart.Values.csi).enabled (ne $level "privileged") (not .confirmed) }}

The CSI driver needs the Pod Security level "privileged", and this namespace enforces {{ quote $level }}:
  kubectl label namespace {{ .chart.Release.Namespace }} --overwrite pod-security.kubernetes.io/enforce=privileged
If Kubernetes exempts the namespace from that, {{ .confirm }} instead.
{{- end -}}
{{- end }}

{{/* The value of a flag of a pod's first container, given as (list SPEC FLAG). */}}
{{- define "flagOf" -}}
{{- $prefix := printf "--%s=" (last .) -}}
{{- range (first (first .).containers).args }}{{ if hasPrefix $prefix . }}{{ trimPrefix $prefix . }}{{ end }}{{ end -}}
{{- end }}

{{/* The nodes of release 0.5.0 have no ConfigMap, and show by their flag that the cluster exists. */}}
{{- define "refuse.founding" -}}
{{- $release := .chart.Release -}}
{{- $joined := and .live.nodes (include "flagOf" (list .live.nodes.spec.template.spec "join")) -}}
{{- if and .chart.Values.found (or .live.founded $joined) (not .confirmed) }}

This release already has a cluster: set found=false. To replace it with a new, empty one, uninstall the
release, delete the nodes' PersistentVolumeClaims, and run:
  kubectl delete configmap {{ $release.Name }}-founded --namespace {{ $release.Namespace }}
{{- end -}}
{{- end }}

{{/* The Secret or the host path of a pod's volume, given as (list SPEC VOLUME). */}}
{{- define "sourceOf" -}}
{{- $name := last . -}}
{{- range (first .).volumes }}{{ if eq .name $name }}{{ (.secret).secretName | default (.hostPath).path }}{{ end }}{{ end -}}
{{- end }}

{{/* A line for each setting that differs, given as (list WHAT RUNNING WANTED). */}}
{{- define "changes" -}}
{{- range uniq . -}}
{{- $wanted := last . | default "" | toString -}}
{{- if ne (index . 1) $wanted }}
  * {{ first . }} from '{{ index . 1 }}' to '{{ $wanted }}'
{{- end -}}
{{- end -}}
{{- end }}

{{/* These stop the cluster itself, so it does not help to stop the mounts first. */}}
{{- define "refuse.nodes" -}}
{{- $values := .chart.Values -}}
{{- $settings := list -}}
{{- with .live.nodes -}}
{{- $pod := .spec.template.spec -}}
{{- $settings = append $settings (list "secret" (include "sourceOf" (list $pod "secret")) $values.secret) -}}
{{- with include "sourceOf" (list $pod "encryption") -}}
{{- $settings = append $settings (list "encryptionKeySecret" . $values.encryptionKeySecret) -}}
{{- end -}}
{{- $replicas := ternary 1 (int $values.replicas) $values.found -}}
{{- if lt $replicas (int .spec.replicas) -}}
{{- $settings = append $settings (list "the number of nodes" (toString (int .spec.replicas)) (toString $replicas)) -}}
{{- end -}}
{{- end -}}
{{- $changes := include "changes" $settings -}}
{{- if and $changes (not .confirmed) }}

These changes can stop the cluster, or make its data unreadable:{{ $changes }}
Run "bucketdb cluster drain" and then "bucketdb cluster remove" for each node that goes,
and copy the secrets and keys that are in use
into a new Secret. Then {{ .confirm }}.
{{- end -}}
{{- end }}

{{/*
A mount keeps the address and the authority that it started with, until another mounter has it. This
compares with the mounters' pods, which may be older than their DaemonSet.
*/}}
{{- define "refuse.mounts" -}}
{{- $release := .chart.Release -}}
{{- $values := .chart.Values -}}
{{- $csi := $values.csi | default dict -}}
{{- $labels := include "csi.labels" (list .chart "mounter") | fromYaml -}}
{{- $mounters := list -}}
{{- range .live.pods -}}
{{- if and (not .metadata.deletionTimestamp) (deepEqual $labels (pick (.metadata.labels | default dict) "app.kubernetes.io/name" "app.kubernetes.io/instance")) -}}
{{- $mounters = append $mounters .spec -}}
{{- end -}}
{{- end -}}

{{- $settings := list (list "csi.enabled" "true" (toString (not (not $csi.enabled)))) -}}
{{- if $csi.enabled -}}
{{- range $mounters -}}
{{- $sockets := include "sourceOf" (list . "sockets") -}}
{{- $settings = concat $settings (list
      (list "the endpoint" (include "flagOf" (list . "endpoint")) (include "csi.endpoint" $.chart))
      (list "csi.caSecret" (include "sourceOf" (list . "ca")) $csi.caSecret)
      (list "csi.kubeletDir" (dir (dir $sockets)) (clean $csi.kubeletDir))
      (list "csi.driverName" (base $sockets) $csi.driverName)) -}}
{{- end -}}
{{- /* Kubernetes deletes the mounter of a machine that these no longer admit. */ -}}
{{- $machines := .live.driver.spec.template.spec -}}
{{- $settings = concat $settings (list
      (list "csi.nodeSelector" (toJson ($machines.nodeSelector | default dict)) (toJson ($csi.nodeSelector | default dict)))
      (list "csi.tolerations" (toJson ($machines.tolerations | default list)) (toJson ($csi.tolerations | default list)))) -}}
{{- end -}}
{{- with .live.nodes -}}
{{- $pod := .spec.template.spec -}}
{{- $settings = concat $settings (list
      (list "the nodes' protocol" ((first $pod.containers).readinessProbe.httpGet.scheme | default "HTTP") (ternary "HTTPS" "HTTP" (eq (include "tls" $.chart) "true")))
      (list "tlsSecret" (include "sourceOf" (list $pod "tls")) $values.tlsSecret)) -}}
{{- end -}}

{{- $changes := include "changes" $settings -}}
{{- if and $mounters $changes (not .confirmed) }}

The mounts that are running cannot follow these changes:{{ $changes }}
Take these steps:
  1. Stop the pods that use this release's volumes. The volumes keep their data.
  2. kubectl delete daemonset {{ $release.Name }}-csi-mounter --namespace {{ $release.Namespace }} --cascade=foreground
  3. Repeat this upgrade, and start the pods when it has rolled out.
If the mounts will go on working, as with a certificate of the same authority,
{{ .confirm }} instead.
{{- end -}}
{{- end }}

{{/* A PersistentVolume keeps the driver, the Secrets and the options that it was created with. */}}
{{- define "refuse.volumes" -}}
{{- $csi := .chart.Values.csi | default dict -}}
{{- $driver := include "flagOf" (list .live.driver.spec.template.spec "driver-name") -}}
{{- $volumes := list -}}
{{- range .live.volumes }}{{ if eq ((.spec.csi).driver | default "") $driver }}{{ $volumes = append $volumes . }}{{ end }}{{ end -}}

{{- if and $volumes (not .confirmed) (or (not $csi.enabled) (ne $csi.driverName $driver)) }}

Without the driver {{ $driver }}, its {{ len $volumes }} PersistentVolumes can be neither mounted nor deleted. Keep
csi.enabled and csi.driverName, or delete the volumes first, or {{ .confirm }}.
{{- end -}}

{{- if $csi.enabled -}}
{{- $wanted := $csi.storageClass -}}
{{- $parameters := include "csi.parameters" .chart | fromYaml -}}
{{- range $class := .live.classes -}}
{{- if and (eq $class.provisioner $driver) (eq (dig "metadata" "labels" "app.kubernetes.io/instance" "" $class) $.chart.Release.Name) -}}
{{- $name := $class.metadata.name -}}
{{- $options := toJson ($wanted.mountOptions | default list) -}}
{{- $outdated := list -}}
{{- $inUse := false -}}
{{- range $volumes -}}
{{- if eq (.spec.storageClassName | default "") $name -}}
{{- $inUse = true -}}
{{- if ne (toJson (.spec.mountOptions | default list)) $options }}{{ $outdated = append $outdated .metadata.name }}{{ end -}}
{{- end -}}
{{- end -}}

{{- range $use, $value := dict "provisioner" "csi.secret" "node-publish" "csi.mountSecret" -}}
{{- $key := printf "csi.storage.k8s.io/%s-secret-name" $use -}}
{{- if and $inUse (not $.confirmed) (ne (get $class.parameters $key) (get $parameters $key)) }}

The volumes of the StorageClass {{ $name }} name the Secret {{ get $class.parameters $key }} for good, so {{ $value }} cannot
reach them. Keep the name, and put the new key into that Secret: running mounts take it up.
{{- end -}}
{{- end -}}

{{- if eq $name (toString $wanted.name) -}}
{{- if not (and (deepEqual $class.parameters $parameters) (eq $class.reclaimPolicy $wanted.reclaimPolicy) (eq $driver $csi.driverName)) }}

Kubernetes cannot change the driver, the Secrets, the parameters or the reclaim policy of a
StorageClass. To change them for new volumes only, run this, and repeat this upgrade:
  kubectl delete storageclass {{ $name }}
{{- end -}}
{{- if and $outdated (not $.confirmed) (ne (toJson ($class.mountOptions | default list)) $options) }}

csi.storageClass.mountOptions does not reach the volumes that exist. Run this, repeat this upgrade,
and then replace the pods that use them:
  kubectl patch pv {{ join " " $outdated }} --type merge --patch '{"spec": {"mountOptions": {{ $options }}}}'
To change the options for new volumes only, {{ $.confirm }} instead.
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end }}
